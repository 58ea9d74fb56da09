package main

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/typed"
)

// argsAndFile accepts n arguments, and one more as the value of a flag that names a file.
func argsAndFile(n int, flag string) cobra.PositionalArgs {
	return cobra.MatchAll(cobra.RangeArgs(n, n+1), func(c *cobra.Command, args []string) error {
		switch {
		case len(args) == n:
			return nil
		case c.Flags().Changed(flag):
			return fmt.Errorf("both an argument and --%s name the file; pass only one", flag)
		}
		return c.Flags().Set(flag, args[n])
	})
}

// requiredFile accepts a file as the only argument or by a flag. Other flags may stand in for it.
func requiredFile(flag string, others ...string) cobra.PositionalArgs {
	return cobra.MatchAll(argsAndFile(0, flag), func(c *cobra.Command, _ []string) error {
		for _, name := range append(others, flag) {
			if c.Flags().Changed(name) {
				return nil
			}
		}
		return fmt.Errorf("the file is missing; pass it as an argument or with --%s", flag)
	})
}

// registerDatabase adds the flag --database. It refuses an empty URL, because an unset variable
// must not lead to the database of production.
func registerDatabase(c *cobra.Command, url *string) {
	c.Flags().StringVar(url, "database", "",
		"`URL` of the database, or ${NAME} of a variable, instead of the file's URL and password")
	c.PreRunE = func(*cobra.Command, []string) error {
		if c.Flags().Changed("database") && *url == "" {
			return errors.New("--database is empty; pass a URL such as postgres://app@localhost/test_app")
		}
		return nil
	}
}

// typedFlag is a flag that also accepts the spellings of a configuration file.
type typedFlag struct {
	pflag.Value
	name string
}

func (f typedFlag) Set(text string) error {
	switch {
	case f.name == "output":
		text = typed.Word(text)
	case f.Type() == "duration":
		d, err := typed.Duration(text)
		if err != nil {
			return err
		}
		text = d.String()
	case f.Type() == "bool":
		if b, err := typed.Bool(text); err == nil {
			text = strconv.FormatBool(b)
		}
	case f.Type() == "int":
		if n, err := typed.Int(text); err == nil {
			text = strconv.FormatInt(n, 10)
		}
	}
	return f.Value.Set(text)
}

// acceptTypedFlags makes each flag of all commands a [typedFlag].
func acceptTypedFlags(root *cobra.Command) {
	visitFlags(root, func(f *pflag.Flag) { f.Value = typedFlag{f.Value, f.Name} })
	help := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		visitFlags(c, func(f *pflag.Flag) { // pflag hides empty defaults only for its own types
			if t, ok := f.Value.(typedFlag); ok {
				f.Value = t.Value
			}
		})
		help(c, args)
	})
}

func visitFlags(c *cobra.Command, visit func(*pflag.Flag)) {
	c.Flags().VisitAll(visit)
	for _, sub := range c.Commands() {
		visitFlags(sub, visit)
	}
}
