package main

import "github.com/spf13/cobra"

func kindsShowCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "show [PRESET]",
		Short: "Print the effective kinds file",
		Long: `Print the kinds that a node would run with: the preset or the kinds file, with
kinds.overrides laid over it. The values of headers are masked.

PRESET is crm or crm-live. It replaces kinds.preset and kinds.file.`,
		Example: `  tenantry kinds show --config tenantry.yaml

  # Start a file of your own
  tenantry kinds show crm-live > kinds.yaml`,
		Args: cobra.MaximumNArgs(1),
	}
	file := c.Flags().String("config", "", "configuration `FILE` of a node")
	c.RunE = func(c *cobra.Command, args []string) error {
		cfg, err := loadConfig(*file)
		if err != nil {
			return err
		}
		if len(args) > 0 {
			cfg.Kinds.Preset, cfg.Kinds.File = args[0], ""
		}
		set, err := cfg.Kinds.Set()
		if err != nil {
			return &exitError{exitUsage, err}
		}
		return set.Show(c.OutOrStdout())
	}
	return c
}
