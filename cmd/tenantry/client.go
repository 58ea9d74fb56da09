package main

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"

	"github.com/tenantry/tenantry/cache/usertext"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/endpoint"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/client"
)

const (
	// defaultPort is the rpc port of a node whose address has no port.
	defaultPort = "7070"
	// defaultServer is the default rpc address of serve and demo.
	defaultServer = "http://127.0.0.1:" + defaultPort
)

// clientFlags are the flags of a command that calls a node.
type clientFlags struct {
	env       environment
	server    string
	tokenFile string
	token     string
	tls       config.ClientTLS
	output    string
	timeout   time.Duration
	errs      func() io.Writer
}

func (f *clientFlags) register(c *cobra.Command, env environment) {
	server := defaultServer
	if s := env.get("TENANTRY_SERVER"); s != "" {
		server = s
	}
	f.env = env
	f.errs = c.ErrOrStderr
	flags := c.Flags()
	flags.StringVar(&f.server, "server", server, "`URL` of any node; also TENANTRY_SERVER")
	flags.StringVar(&f.tokenFile, "token-file", "",
		"`FILE` with the token; default: the token in TENANTRY_TOKEN")
	flags.StringVar(&f.token, "token", "", "`TOKEN`; other users of this host can see arguments")
	flags.StringVar((*string)(&f.tls.CA), "ca", env.get("TENANTRY_CA"),
		"`FILE` with the CA of the node's certificate; also TENANTRY_CA")
	flags.StringVar((*string)(&f.tls.Cert), "cert", "", "`FILE` with a client certificate, for mTLS")
	flags.StringVar((*string)(&f.tls.Key), "key", "", "`FILE` with the key of --cert")
	flags.DurationVar(&f.timeout, "timeout", 5*time.Second, "maximum time to wait for an answer")
	c.MarkFlagsMutuallyExclusive("token-file", "token")
	c.MarkFlagsRequiredTogether("cert", "key")
	registerOutput(c, &f.output)
}

func registerOutput(c *cobra.Command, output *string) {
	c.Flags().StringVarP(output, "output", "o", "text", "output `FORMAT`: text or json")
}

func checkOutput(output string) error {
	if output != "text" && output != "json" {
		return fmt.Errorf("--output %q: must be text or json", output)
	}
	return nil
}

// client checks the flags and returns a client of the node.
func (f *clientFlags) client() (*client.Client, error) {
	if err := cmp.Or(checkOutput(f.output), f.checkServer()); err != nil {
		return nil, err
	}
	cfg, err := f.config()
	if err != nil {
		return nil, err
	}
	cfg.Transport = &endpoint.AdminRedirect{Notify: f.noteRedirect, Transport: &http.Transport{
		Proxy: http.ProxyFromEnvironment, DisableCompression: true, TLSClientConfig: cfg.TLS.Clone(),
		ForceAttemptHTTP2: true, // a load balancer may refuse HTTP/1.1
	}}
	node, err := client.New(cfg)
	if err != nil {
		return nil, fmt.Errorf("--server: %w", err)
	}
	return node, nil
}

func (f *clientFlags) noteRedirect(admin, rpc string) {
	if f.output == "text" {
		fmt.Fprintf(f.errs(), "%s is the admin port of a node, using its rpc port %s\n", admin, rpc)
	}
}

// checkServer completes the URL of the node.
func (f *clientFlags) checkServer() error {
	server, err := endpoint.Parse(f.server, defaultPort)
	if err != nil {
		return fmt.Errorf("--server %q: must be a URL such as %s", f.server, defaultServer)
	}
	f.server = strings.TrimRight(server.String(), "/")
	return nil
}

// config reads the token and the certificates.
func (f *clientFlags) config() (cfg client.Config, err error) {
	token := config.Secret(cmp.Or(usertext.Line(f.token), f.env.get("TENANTRY_TOKEN")))
	text, err := config.BearerToken(token, config.File(f.tokenFile))
	if err != nil {
		return cfg, fmt.Errorf("cannot use the token: %w", err)
	}
	cfg.Nodes, cfg.Token = []string{f.server}, client.StaticToken(text)
	cfg.Timeout = max(f.timeout, 0) // or the library's default would cut a longer --timeout short
	cfg.TLS, err = f.tls.Load()
	return cfg, err
}

// showProgress returns functions that show a status line, and remove it. A log file gets a line
// every 5 s.
func (f *clientFlags) showProgress() (show func(string), hide func()) {
	p, lines := newProgress(f.errs()), &rate.Sometimes{Interval: 5 * time.Second}
	return func(text string) {
		if p.update(text); f.output == "text" && !isTerminal(f.errs()) {
			lines.Do(func() { fmt.Fprintln(f.errs(), text) })
		}
	}, p.clear
}

// query calls a node as the flags say. Its error is ready to be returned by the command.
func query[T any](c *cobra.Command, f *clientFlags,
	call func(context.Context, *client.Client) (T, error)) (answer T, err error) {
	node, err := f.client()
	if err != nil {
		return answer, err
	}
	defer node.Close()
	ctx, cancel := context.WithTimeout(c.Context(), f.timeout)
	defer cancel()
	if answer, err = call(ctx, node); err != nil {
		err = f.toExitError(err)
	}
	return answer, err
}

// queryCommand completes a command that asks about the cluster and prints the answer.
func queryCommand[T proto.Message](env environment, c *cobra.Command,
	call func(ctx context.Context, node *client.Client, args []string) (T, error),
	write func(w io.Writer, answer T) error) *cobra.Command {
	var f clientFlags
	f.register(c, env)
	c.RunE = func(c *cobra.Command, args []string) error {
		answer, err := query(c, &f, func(ctx context.Context, node *client.Client) (T, error) {
			defer noteReplica(ctx, node, c.ErrOrStderr(), showsOneReplica)
			return call(ctx, node, args)
		})
		if err != nil {
			return err
		}
		if f.output == "json" {
			return printMessage(c.OutOrStdout(), answer)
		}
		return write(c.OutOrStdout(), answer)
	}
	return c
}

// callError is the error of a call with a text for people.
type callError struct {
	text  string
	cause error
}

func (e *callError) Error() string { return e.text }

func (e *callError) Unwrap() error { return e.cause }

// toExitError adds the exit status to the error of a call, and the server to its text.
func (f *clientFlags) toExitError(err error) error {
	status, text := exitUnreachable, fmt.Sprintf("no answer from %s: %v", f.server, err)
	known := []error{client.ErrNotFound, client.ErrInvalid, client.ErrUnknownKind, client.ErrDenied}
	i := slices.IndexFunc(known, func(k error) bool { return errors.Is(err, k) })
	answer, _ := errors.AsType[*connect.Error](err)
	unavailable, _ := errors.AsType[*client.UnavailableError](err)
	switch {
	case i >= 0:
		if status = exitUsage; i == 0 {
			status = exitNegative
		}
		text = answer.Message()
		if label := known[i].Error(); !strings.Contains(text, ": "+label) {
			text = label + ": " + text
		}
		if errors.Is(err, client.ErrDenied) {
			text += "; pass a token that allows this with --token-file, or set TENANTRY_TOKEN"
		}
	case connect.IsWireError(err):
		text = fmt.Sprintf("the node at %s cannot answer: %s", f.server, answer.Message())
	case unavailable != nil:
		hint := "is it the rpc address of a node (--server)?"
		if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
			hint = "name the authority of its certificate with --ca"
		}
		text = fmt.Sprintf("no answer from %s: %s; %s", f.server,
			strings.TrimPrefix(answer.Message(), f.server+": "), hint)
	}
	return &exitError{status, &callError{text, err}}
}

// printError prints the error of a command to standard error, as text or as JSON.
func printError(errs io.Writer, e *exitError, asJSON bool) {
	text := e.Error()
	switch {
	case text == "": // the command has printed its answer
	case !asJSON:
		fmt.Fprintln(errs, "tenantry: "+text)
	default:
		encoder := json.NewEncoder(errs)
		encoder.SetEscapeHTML(false)
		_ = encoder.Encode(struct {
			Error  string `json:"error"`
			Reason string `json:"reason"`
		}{text, e.reason()})
	}
}

// wantsJSON reports whether the command line asks for JSON. After a mistake in the name of the
// command or in another flag, no flag has its value.
func wantsJSON(args []string) bool {
	for i, arg := range args {
		switch strings.ToLower(arg) {
		case "-ojson", "-o=json", "--output=json":
			return true
		case "-o", "--output":
			return i+1 < len(args) && strings.EqualFold(args[i+1], "json")
		}
	}
	return false
}
