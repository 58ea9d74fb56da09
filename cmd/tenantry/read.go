package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
)

// boundFlags adds --max-age and --current to a command. The result applies them to a client.
func boundFlags(c *cobra.Command) func(*client.Client) *client.Client {
	maxAge := c.Flags().Duration("max-age", 0,
		"maximum time since a value was verified; 0s reads the origin (default: no limit)")
	current := c.Flags().Bool("current", false, "read-your-writes: see each earlier event and COMMIT")
	return func(n *client.Client) *client.Client {
		if *current {
			n = n.WithCurrent()
		}
		if !c.Flags().Changed("max-age") {
			return n
		}
		return n.WithMaxAge(*maxAge)
	}
}

// decisionFlags adds boundFlags, --quantity, and --accept-stale to a command. The result applies
// them to a client.
func decisionFlags(c *cobra.Command) func(*client.Client) *client.Client {
	bounded := boundFlags(c)
	quantity := c.Flags().String("quantity", "", "`NUMBER` by which to multiply the cost")
	acceptStale := c.Flags().Duration("accept-stale", 0,
		"accept a stale yes up to this age (default: it is an error)")
	return func(n *client.Client) *client.Client {
		n = n.WithAcceptStale(*acceptStale)
		if !c.Flags().Changed("quantity") {
			return bounded(n)
		}
		return bounded(n).WithQuantity(*quantity)
	}
}

func getCommand(env environment) *cobra.Command {
	var f clientFlags
	var minVersion uint64
	c := &cobra.Command{
		Use:   "get TENANT KIND KEY",
		Short: "Read an entry",
		Long: `Read an entry through any node.

The value goes to standard output, its freshness to standard error.`,
		Example: `  tenantry get 123 credit-config crm.leads.create

  # Bypass the cache
  tenantry get 123 user user-1 --max-age 0s -o json`,
		Args: cobra.ExactArgs(3),
	}
	f.register(c, env)
	bounded := boundFlags(c)
	c.Flags().Uint64Var(&minVersion, "min-version", 0, "lowest acceptable version of the value")
	c.RunE = func(c *cobra.Command, args []string) error {
		entry, err := query(c, &f, func(ctx context.Context, n *client.Client) (client.Entry, error) {
			return bounded(n).Get(ctx, args[0], args[1], args[2], client.MinVersion(minVersion))
		})
		if err != nil {
			return err
		}
		return f.printEntry(c, entry)
	}
	return c
}

func (f *clientFlags) printEntry(c *cobra.Command, e client.Entry) error {
	if f.output == "text" {
		fmt.Fprintln(c.ErrOrStderr(), freshnessText(e.Freshness))
		_, err := fmt.Fprintf(c.OutOrStdout(), "%s\n", e.Value)
		return err
	}
	return printJSON(c.OutOrStdout(), map[string]any{
		"value": json.RawMessage(e.Value), "freshness": rawFreshness(e.Freshness),
	})
}

func checkCommand(env environment) *cobra.Command {
	var f clientFlags
	var user string
	c := &cobra.Command{
		Use:   "check TENANT OPERATION [--user U]",
		Short: "Check what an operation costs and whether a user can afford it",
		Long: `Print what an operation costs. With --user, also check whether the user can
afford it.

The exit status is 1 if the user cannot afford the operation, or if it has no
cost configured.`,
		Example: `  tenantry check 123 crm.leads.create
  tenantry check 123 crm.leads.create --user user-1 --quantity 3`,
		Args: cobra.ExactArgs(2),
	}
	f.register(c, env)
	bounded := decisionFlags(c)
	c.Flags().StringVar(&user, "user", "", "`ID` of the user who pays")
	c.RunE = func(c *cobra.Command, args []string) error {
		if user == "" && c.Flags().Changed("user") { // usually an unset shell variable
			return errors.New("--user is empty; omit it to print the cost alone")
		}
		credits, err := query(c, &f, func(ctx context.Context, n *client.Client) (client.Credits, error) {
			return bounded(n).CheckCredits(ctx, args[0], args[1], user)
		})
		if err != nil {
			return err
		}
		return f.printCredits(c, args[1], user, credits)
	}
	return c
}

func authorizeCommand(env environment) *cobra.Command {
	var f clientFlags
	var user string
	c := &cobra.Command{
		Use:   "authorize TENANT OPERATION... --user U",
		Short: "Check whether a user may perform an operation",
		Long: `Check whether a user may perform an operation now: the user is active, one of
the user's roles permits the operation, and the credits suffice. With
decisions.plan, the tenant's plan must cover it too.

If the operation is allowed, the command names the role that permits it. If one
is denied, it prints every reason and exits with status 1. It takes up to 200
operations, and checks the cost of each separately.`,
		Example: "  tenantry authorize 123 crm.leads.create --user user-1",
		Args:    cobra.MinimumNArgs(2),
	}
	f.register(c, env)
	bounded := decisionFlags(c)
	c.Flags().StringVar(&user, "user", "", "`ID` of the user")
	_ = c.MarkFlagRequired("user")
	skipCredits := c.Flags().Bool("skip-credits", false,
		"check only the status, the roles, and the plan")
	c.RunE = func(c *cobra.Command, args []string) error {
		if operations := args[1:]; len(operations) > 1 {
			answers, err := query(c, &f,
				func(ctx context.Context, n *client.Client) ([]client.Authorization, error) {
					if *skipCredits {
						return bounded(n).PermitsMany(ctx, args[0], operations, user)
					}
					return bounded(n).AuthorizeMany(ctx, args[0], operations, user)
				})
			if err != nil {
				return err
			}
			return f.printAuthorizations(c, operations, answers)
		}
		answer, err := query(c, &f,
			func(ctx context.Context, n *client.Client) (client.Authorization, error) {
				if *skipCredits {
					return bounded(n).Permits(ctx, args[0], args[1], user)
				}
				return bounded(n).Authorize(ctx, args[0], args[1], user)
			})
		if err != nil {
			return err
		}
		return f.printAuthorization(c, answer)
	}
	return c
}

func (f *clientFlags) printAuthorization(c *cobra.Command, answer client.Authorization) error {
	if f.output == "json" {
		text := verdictJSON(answer)
		text["freshness"] = rawFreshness(answer.Freshness)
		if err := printJSON(c.OutOrStdout(), text); err != nil {
			return err
		}
	} else {
		fmt.Fprintln(c.ErrOrStderr(), freshnessText(answer.Freshness))
		fmt.Fprintln(c.OutOrStdout(), verdictText(answer))
	}
	return negativeUnless(answer.Allowed)
}

func (f *clientFlags) printAuthorizations(c *cobra.Command, operations []string,
	answers []client.Authorization) error {
	freshness := answers[0].Freshness
	if f.output == "json" {
		results := make([]map[string]any, len(answers))
		for i, answer := range answers {
			results[i] = verdictJSON(answer)
			results[i]["operation"] = operations[i]
		}
		text := map[string]any{"results": results, "freshness": rawFreshness(freshness)}
		if err := printJSON(c.OutOrStdout(), text); err != nil {
			return err
		}
	} else {
		fmt.Fprintln(c.ErrOrStderr(), freshnessText(freshness))
		for i, answer := range answers {
			fmt.Fprintf(c.OutOrStdout(), "%s: %s\n", operations[i], verdictText(answer))
		}
	}
	isNo := func(a client.Authorization) bool { return !a.Allowed }
	return negativeUnless(!slices.ContainsFunc(answers, isNo))
}

func verdictJSON(answer client.Authorization) map[string]any {
	text := map[string]any{"allowed": answer.Allowed, "reasons": append([]string{}, answer.Reasons...)}
	if answer.Role != "" {
		text["role"] = answer.Role
	}
	for name, amount := range map[string]string{
		"creditCost": answer.Cost, "availableCredits": answer.Available,
	} {
		if amount != "" {
			text[name] = json.Number(amount)
		}
	}
	return text
}

// verdictText returns yes or no, and a line for the role or for each reason.
func verdictText(answer client.Authorization) string {
	if answer.Role != "" {
		return "yes\n  role: " + printableCell(answer.Role)
	}
	return strings.Join(append([]string{yesNo(answer.Allowed)}, answer.Reasons...), "\n  ")
}

func (f *clientFlags) printCredits(c *cobra.Command, operation, user string,
	credits client.Credits) error {
	if f.output == "json" {
		answer := map[string]any{
			"operation": operation, "creditCost": json.Number(credits.Cost),
			"canAfford": credits.CanAfford, "freshness": rawFreshness(credits.Freshness),
		}
		if credits.Available != "" {
			answer["availableCredits"] = json.Number(credits.Available)
		}
		if err := printJSON(c.OutOrStdout(), answer); err != nil {
			return err
		}
	} else {
		fmt.Fprintln(c.ErrOrStderr(), freshnessText(credits.Freshness))
		fmt.Fprintln(c.OutOrStdout(), creditsText(operation, user, credits))
	}
	return negativeUnless(credits.CanAfford || user == "") // a price is no denial
}

// negativeUnless ends the command with exitNegative if the printed answer is no.
func negativeUnless(yes bool) error {
	if yes {
		return nil
	}
	return &exitError{status: exitNegative}
}

func creditsText(operation, user string, credits client.Credits) string {
	if user == "" {
		return fmt.Sprintf("%s costs %s", operation, credits.Cost)
	}
	if credits.Available == "" {
		return fmt.Sprintf("%s: %s costs %s", yesNo(credits.CanAfford), operation, credits.Cost)
	}
	return fmt.Sprintf("%s: %s costs %s, %s has %s", yesNo(credits.CanAfford), operation,
		credits.Cost, user, credits.Available)
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// freshnessText describes how fresh an answer is.
func freshnessText(f *tenantryv1.Freshness) string {
	state := strings.ToLower(strings.TrimPrefix(f.GetState().String(), "STATE_"))
	source := strings.ToLower(strings.TrimPrefix(f.GetSource().String(), "SOURCE_"))
	text := fmt.Sprintf("%s (source %s, verified %s ago", state, source,
		durationText(f.GetAge().AsDuration()))
	if f.Version != nil {
		text += fmt.Sprintf(", version %d", f.GetVersion())
	}
	return text + ", node " + f.GetNode() + ")"
}

func rawFreshness(f *tenantryv1.Freshness) json.RawMessage {
	raw, err := protojson.Marshal(f)
	if err != nil {
		return json.RawMessage("null")
	}
	return raw
}

// printMessage prints a message as JSON, including fields with default values.
func printMessage(w io.Writer, m proto.Message) error {
	raw, err := protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(m)
	if err != nil {
		return err
	}
	return printJSON(w, json.RawMessage(raw))
}

func printJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	return e.Encode(v)
}
