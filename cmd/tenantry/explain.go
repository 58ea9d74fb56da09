package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/explain"
	"github.com/tenantry/tenantry/rpc/client"
)

func explainCommand(env environment) *cobra.Command {
	var f clientFlags
	c := &cobra.Command{
		Use:   "explain TENANT USER",
		Short: "Show a user's status, roles, plan, and balance",
		Long: `Show the data behind the decisions about a user: the status, each role with its
permissions and exceptions, the plan, the balance, and how fresh each is. For a
decision, use "tenantry authorize".

The exit status is 1 if the user does not exist, and 3 if a part is unavailable
or unusable. The command still prints the other parts.`,
		Example: `  tenantry explain 123 user-1

  # Just after a change
  tenantry explain 123 user-1 --current -o json`,
		Args: cobra.ExactArgs(2),
	}
	f.register(c, env)
	bounded := boundFlags(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		report, err := query(c, &f, func(ctx context.Context, n *client.Client) (*explain.Report, error) {
			settings, err := explain.AskSettings(ctx, n)
			if err != nil {
				return nil, err
			}
			return explain.Read(ctx, bounded(n), settings, args[0], args[1])
		})
		if err != nil {
			return err
		}
		if f.output == "text" {
			writeExplanation(c.OutOrStdout(), report)
		} else if err := printJSON(c.OutOrStdout(), report); err != nil {
			return err
		}
		if !report.IsComplete() {
			return &exitError{exitUnreachable, errors.New("a part is unavailable or unusable")}
		}
		return negativeUnless(report.Status.State != explain.Absent)
	}
	return c
}

func writeExplanation(w io.Writer, r *explain.Report) {
	writePart(w, "status of "+wordText(r.User), wordText(r.Status.Status), &r.Status)
	switch {
	case r.Roles == nil:
		fmt.Fprintln(w, "roles: unknown without the status")
	case len(r.Roles) == 0:
		fmt.Fprintln(w, "roles: none")
	}
	for _, role := range r.Roles {
		writePart(w, "role "+wordText(role.Key), "", &role)
	}

	plan := "plan"
	if r.Plan.Name != "" {
		plan += " " + wordText(r.Plan.Name)
	}
	writePart(w, plan, "", &r.Plan)

	balance := "balance"
	if r.Balance.Key != "" {
		balance += " of " + r.Payer + " " + wordText(r.Balance.Key)
	}
	credits := r.Balance.Credits.String() + " credits"
	if r.Balance.Unlimited {
		credits = "unlimited"
	}
	writePart(w, balance, credits, &r.Balance)
}

// writePart writes a part below its title. The summary is for a part that was found.
func writePart(w io.Writer, title, summary string, p *explain.Part) {
	switch p.State {
	case explain.Found:
	case explain.Absent:
		summary = "does not exist"
	case explain.Unused:
		summary = "not used"
	case explain.Unavailable, explain.Unusable:
		summary = string(p.State)
	}
	fmt.Fprintln(w, strings.TrimSpace(title+": "+summary))
	if p.Permissions != nil && len(p.Permissions) == 0 {
		fmt.Fprintln(w, "  has no permissions")
	}
	for _, permission := range p.Permissions {
		fmt.Fprintln(w, "  permits", wordText(permission))
	}
	for _, exception := range p.Except {
		fmt.Fprintln(w, "  except ", wordText(exception))
	}
	for _, note := range p.Notes {
		fmt.Fprintln(w, "  note:", printableCell(note))
	}
	if f := p.Freshness.Freshness; f != nil {
		fmt.Fprintln(w, " ", printableCell(freshnessText(f)))
	}
}

// wordText quotes a name that a reader could take for another, such as "active ".
func wordText(name string) string {
	if name == "" || strings.ContainsAny(name, ` "`) {
		return strconv.Quote(name)
	}
	return printableCell(name)
}
