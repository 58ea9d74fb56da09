package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/net/http/httpguts"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

func gatewayCommand(env environment) *cobra.Command {
	c := &cobra.Command{
		Use: "gateway", Short: "Try the routes of the gateway",
		Example: "  tenantry gateway try --config tenantry.yaml 'GET /orgs/123/leads'",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(gatewayTryCommand(env))
	return c
}

// gatewayTry has the flags of gateway try.
type gatewayTry struct {
	env            environment
	config, output string
	headers        []string
}

func gatewayTryCommand(env environment) *cobra.Command {
	t := gatewayTry{env: env}
	c := &cobra.Command{
		Use:   "try REQUEST",
		Short: "Show the route, the operation, and the tenant of a request",
		Long: `Read a request as the gateway does. Show its route, its operation, and its
tenant, or why the gateway rejects it. REQUEST is a method and a path or a URL.

The command needs no node, and checks no user: "tenantry token check" explains a
token, and "tenantry authorize" a decision.

The exit status is 1 if the request is rejected.`,
		Example: `  tenantry gateway try --config tenantry.yaml 'GET /orgs/123/leads'

  # The tenant is in the host, or in a header
  tenantry gateway try --config tenantry.yaml 'GET https://123.example.com/leads'
  tenantry gateway try --config tenantry.yaml -H 'X-Tenant-Id: 123' 'GET /leads'`,
		Args: cobra.ArbitraryArgs,
		RunE: t.run,
	}
	registerConfig(c, &t.config)
	registerOutput(c, &t.output)
	c.Flags().StringArrayVarP(&t.headers, "header", "H", nil,
		"`HEADER` of the request, as in curl; may be repeated")
	return c
}

func (t *gatewayTry) run(c *cobra.Command, args []string) error {
	if err := checkOutput(t.output); err != nil {
		return err
	}
	words := strings.Fields(strings.Join(args, " "))
	if len(words) == 3 && strings.HasPrefix(words[2], "HTTP/") { // copied from an access log
		words = words[:2]
	}
	if len(words) != 2 {
		return errors.New("pass a method and a path, such as 'GET /leads/7', and the file with --config")
	}
	header := make(http.Header)
	for _, line := range t.headers {
		name, value, ok := strings.Cut(line, ":")
		if !ok || !httpguts.ValidHeaderFieldName(name) {
			return errors.New("--header: write a name and a value, such as 'X-Tenant-Id: 123'")
		}
		header.Add(name, strings.TrimSpace(value))
	}
	cfg, err := config.ForRoutes().Load(t.config, t.env.variables)
	if err != nil {
		return configError(err)
	}
	if len(cfg.Gateway.Routes) == 0 {
		return errors.New("the configuration has no gateway.routes; pass its file with --config")
	}
	settings, err := cfg.Gateway.Settings()
	if err != nil {
		return err
	}
	for _, text := range settings.Warnings() {
		fmt.Fprintln(c.ErrOrStderr(), "note: "+text)
	}

	e := settings.Explain(words[0], words[1], header, cfg.Tenants.Case.Fold)
	tried := triedRequest{Route: e.Route.Pattern, OtherRoute: e.Rival, Refused: e.Refusal}
	if e.Refusal == "" {
		tried.Operation, tried.SkipCredits = e.Route.Operation, e.Route.SkipCredits
		tried.Current = e.Route.Current
		tried.Public, tried.Tenant = e.Route.Public, e.Tenant
	}
	if t.output == "json" {
		err = printJSON(c.OutOrStdout(), tried)
	} else {
		err = tried.print(c.OutOrStdout())
	}
	if err == nil && tried.Refused != "" {
		return &exitError{status: exitNegative}
	}
	return err
}

// triedRequest is the output of gateway try.
type triedRequest struct {
	Route       string `json:"route,omitempty"`
	Operation   string `json:"operation,omitempty"`
	SkipCredits bool   `json:"skipCredits,omitempty"`
	Current     bool   `json:"current,omitempty"`
	Public      bool   `json:"public,omitempty"`
	Tenant      string `json:"tenant,omitempty"`
	Refused     string `json:"refused,omitempty"`
	OtherRoute  string `json:"otherRoute,omitempty"`
}

func (r *triedRequest) print(w io.Writer) error {
	operation, tenant := r.Operation, r.Tenant
	if r.SkipCredits {
		operation += " (skip_credits)"
	}
	if r.Current {
		operation += " (current)"
	}
	if r.Public {
		operation = "none: the route is public"
	}
	if r.Operation != "" && tenant == "" {
		tenant = "the user's own, because the request names none"
	}
	page := newTable(w)
	for _, row := range [][2]string{
		{"refused", r.Refused}, {"route", r.Route}, {"other route", r.OtherRoute},
		{"operation", operation}, {"tenant", tenant},
	} {
		if row[1] != "" {
			page.row(row[0], printableCell(row[1]))
		}
	}
	return page.Flush()
}
