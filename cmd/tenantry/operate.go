package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
)

func invalidateCommand(env environment) *cobra.Command {
	var f clientFlags
	var all bool
	c := &cobra.Command{
		Use:   "invalidate [TENANT [KIND [KEY]]] [--all]",
		Short: "Invalidate an entry, a kind, a tenant, or everything",
		Long: `Invalidate cached data, so that the next read asks the origin.

With a kind and a key, invalidate one entry. Without the key, invalidate the
whole kind of the tenant. With --all, drop all entries of a tenant, or without a
tenant, of every active tenant. --timeout applies to each call.

With redis.mode none, the command reaches only one replica. Run it with the
--server of each.`,
		Example: `  tenantry invalidate 123 credit-config crm.leads.create
  tenantry invalidate 123 user-status
  tenantry invalidate 123 --all
  tenantry invalidate --all`,
		Args: func(_ *cobra.Command, args []string) error {
			if n := len(args); n > 3 || all && n == 3 || !all && n < 2 {
				return errors.New("usage: invalidate TENANT KIND KEY, invalidate TENANT KIND, " +
					"invalidate TENANT --all, or invalidate --all")
			}
			return nil
		},
	}
	f.register(c, env)
	c.Flags().BoolVar(&all, "all", false, "drop all entries of the tenant, or of all active tenants")
	c.RunE = func(c *cobra.Command, args []string) error {
		node, err := f.client()
		if err != nil {
			return err
		}
		defer node.Close()
		if len(args) == 0 {
			err = f.dropAll(c, node)
		} else {
			err = f.invalidate(c, node, args)
		}
		if err != nil {
			return err
		}
		notes := c.OutOrStdout()
		if f.output == "json" {
			notes = c.ErrOrStderr()
		}
		ctx, cancel := context.WithTimeout(c.Context(), f.timeout)
		defer cancel()
		noteReplica(ctx, node, notes, reachedOneReplica)
		return nil
	}
	return c
}

// invalidate drops a tenant, or invalidates the kind or the entry that follows it in args.
func (f *clientFlags) invalidate(c *cobra.Command, n *client.Client, args []string) (err error) {
	ctx, cancel := context.WithTimeout(c.Context(), f.timeout)
	defer cancel()
	tenant := args[0]
	done := "invalidated"
	var nodes []string
	switch len(args) {
	case 1:
		done = "dropped"
		nodes, err = n.Drop(ctx, tenant)
	case 2:
		nodes, err = n.InvalidateKind(ctx, tenant, args[1])
	default:
		nodes, err = n.Invalidate(ctx, tenant, args[1], args[2])
	}
	if err != nil {
		return f.toExitError(err)
	}
	if f.output == "json" {
		return printMessage(c.OutOrStdout(), &tenantryv1.InvalidateEntryResponse{Nodes: nodes})
	}
	return printDone(c.OutOrStdout(), done, tenant, nodes)
}

func printDone(w io.Writer, done, tenant string, nodes []string) error {
	text := tenant + " is not active: nothing is cached"
	if len(nodes) > 0 {
		text = done + " on " + strings.Join(nodes, ", ")
	}
	_, err := fmt.Fprintln(w, text)
	return err
}

// dropAll drops the active tenants one after the other, because each reads the origin again at
// its next request.
func (f *clientFlags) dropAll(c *cobra.Command, node *client.Client) error {
	ctx, cancel := context.WithTimeout(c.Context(), f.timeout)
	defer cancel()
	all, err := listTenants(ctx, node, "", "")
	if err != nil {
		return f.toExitError(err)
	}
	names := tenantNames(all.GetTenants())
	p := newProgress(c.ErrOrStderr())
	dropped, err := f.dropEach(c.Context(), node, names, p)
	p.end()
	if err != nil {
		return f.toExitError(fmt.Errorf("after %d of %d tenants: %w", dropped, len(names), err))
	}
	if f.output == "json" {
		return printJSON(c.OutOrStdout(), map[string]int{"tenants": dropped})
	}
	_, err = fmt.Fprintf(c.OutOrStdout(), "dropped %d tenants\n", dropped)
	return err
}

// tenantNames returns each name once. The list is sorted by name, with one row for each node.
func tenantNames(tenants []*tenantryv1.TenantSummary) []string {
	names := make([]string, len(tenants))
	for i, t := range tenants {
		names[i] = t.GetTenant()
	}
	return slices.Compact(names)
}

// dropEach drops tenants and returns how many of them were still active.
func (f *clientFlags) dropEach(ctx context.Context, node *client.Client, tenants []string,
	p *progress) (dropped int, err error) {
	drop := func(tenant string) ([]string, error) {
		ctx, cancel := context.WithTimeout(ctx, f.timeout)
		defer cancel()
		return node.Drop(ctx, tenant)
	}
	for i, tenant := range tenants {
		nodes, err := drop(tenant)
		if err != nil {
			return dropped, err
		}
		if len(nodes) > 0 {
			dropped++
		}
		if done := i + 1; done%progressInterval == 0 {
			p.update(fmt.Sprintf("dropped %d of %d tenants", done, len(tenants)))
		}
	}
	return dropped, nil
}

// progressInterval is the number of dropped tenants between two updates of the status line.
const progressInterval = 50
