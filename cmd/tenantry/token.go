package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/tokens"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/typed"
)

func tokenCommand(env environment) *cobra.Command {
	c := &cobra.Command{
		Use: "token", Short: "Create, list, or check tokens of clients",
		Example: "  tenantry token new --name crm-backend --tenants 123 --file tokens.yaml",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(tokenNewCommand(), tokenListCommand(), tokenCheckCommand(env))
	return c
}

func tokenNewCommand() *cobra.Command {
	var t tokens.Token
	var expires, file string
	c := &cobra.Command{
		Use:   "new --name NAME --tenants LIST [FILE]",
		Short: "Create a token",
		Long: `Create a token. Print it once, with its record for the file of auth.tokens_file.

With --file, add the record to the file and print only the token. The file has a
hash of the token, so nobody can read the token from it.`,
		Example: `  tenantry token new --name crm-backend --tenants '123,acme-*'

  # Add the record to the file, and keep the token in another one
  tenantry token new --name ops --tenants '*' --scope admin --expires 90d \
    --file tokens.yaml > ops.token`,
		Args: argsAndFile(0, "file"),
	}
	f := c.Flags()
	f.StringVar(&t.Name, "name", "", "unique `NAME`; logs show it instead of the token")
	f.StringSliceVar(&t.Tenants, "tenants", nil,
		"`LIST` of tenants, such as '123,acme-*'; '*' means all tenants")
	f.StringVar(&t.Scope, "scope", "read", "read, or admin to also list, invalidate, drop, and drain")
	f.StringVar(&expires, "expires", "",
		"`TIME` at which the token expires, such as 90d or 2027-06-30 (default: never)")
	f.StringVar(&file, "file", "", "tokens `FILE` that gets the record")
	_, _ = c.MarkFlagRequired("name"), c.MarkFlagRequired("tenants")
	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		if t.Expires, err = tokens.ParseExpires(expires, time.Now()); err != nil {
			return fmt.Errorf("--expires %q: %w", expires, err)
		}
		return createToken(c, &t, file)
	}
	return c
}

func createToken(c *cobra.Command, t *tokens.Token, file string) error {
	token, hash := tokens.Generate()
	t.SHA256, t.Scope = hash, typed.Word(t.Scope)
	if err := checkTokenFlags(t); err != nil {
		return err
	}
	if file == "" {
		_, err := fmt.Fprintf(c.OutOrStdout(), "%s\n\n# Add this to the list of tokens in the file of "+
			"auth.tokens_file:\n%s", token, t.Entry("  "))
		return err
	}
	if err := tokens.Append(file, t); err != nil {
		return fmt.Errorf("--file: %w", err)
	}
	fmt.Fprintf(c.ErrOrStderr(), "added %s to %s; keep the token, which is not shown again\n", t.Name,
		file)
	_, err := fmt.Fprintln(c.OutOrStdout(), token)
	return err
}

// checkTokenFlags checks a new token as a node does.
func checkTokenFlags(t *tokens.Token) error {
	_, err := tokens.Parse("", []byte("tokens:\n"+t.Entry("")))
	problems, ok := errors.AsType[*strictyaml.ProblemsError](err)
	if !ok {
		return err
	}
	var all []error
	for _, p := range problems.All {
		flag, _, _ := strings.Cut(strings.TrimPrefix(p.Key, "tokens[0]."), "[")
		all = append(all, fmt.Errorf("--%s: %s", flag, p.Text))
	}
	return errors.Join(all...)
}

// listedToken is a row of token list.
type listedToken struct {
	Name    string     `json:"name"`
	Tenants []string   `json:"tenants"`
	Scope   string     `json:"scope"`
	Expires *time.Time `json:"expires,omitempty"`
	// Problem is empty if the token is valid.
	Problem string `json:"problem,omitempty"`
}

func tokenListCommand() *cobra.Command {
	var file, output string
	c := &cobra.Command{
		Use:     "list FILE",
		Short:   "List the tokens of a file",
		Example: "  tenantry token list tokens.yaml",
		Args:    requiredFile("file"),
	}
	c.Flags().StringVar(&file, "file", "", "tokens `FILE`")
	registerOutput(c, &output)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := checkOutput(output); err != nil {
			return err
		}
		f, err := loadTokens(file)
		if err != nil {
			return err
		}
		all := make([]listedToken, len(f.Tokens))
		for i, t := range f.Tokens {
			all[i] = listedToken{Name: t.Name, Tenants: t.Tenants, Scope: t.Scope}
			if t.Expires != nil {
				all[i].Expires = &t.Expires.Time
			}
			if t.Expired(time.Now()) {
				all[i].Problem = "expired"
			}
		}
		if output == "json" {
			return printJSON(c.OutOrStdout(), map[string]any{"tokens": all})
		}
		return printTokens(c.OutOrStdout(), all)
	}
	return c
}

func printTokens(w io.Writer, all []listedToken) error {
	page := newTable(w)
	page.row("NAME", "TENANTS", "SCOPE", "EXPIRES", "PROBLEM")
	for _, t := range all {
		expires := "never"
		if t.Expires != nil {
			expires = t.Expires.Format(time.RFC3339)
		}
		page.row(printableCell(t.Name), strings.Join(t.Tenants, ","), t.Scope, expires,
			printableCell(t.Problem))
	}
	return page.Flush()
}

func loadTokens(file string) (*tokens.File, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	f, err := tokens.Parse(file, data)
	if err != nil {
		return nil, fmt.Errorf("invalid tokens file:\n%w", err)
	}
	return f, nil
}
