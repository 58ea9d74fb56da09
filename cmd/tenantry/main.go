// Command tenantry runs a node of a Tenantry cluster. It also reads through a node, operates
// a cluster, and publishes change events. See tenantry --help.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/redis/go-redis/v9/logging"
	"github.com/spf13/cobra"

	"github.com/tenantry/tenantry/rpc/client"
)

// Exit statuses, as tenantry --help lists them.
const (
	exitNegative    = 1
	exitUsage       = 2
	exitUnreachable = 3
)

// exitError ends the command with a status. A nil err prints nothing: the command has
// printed its answer already.
type exitError struct {
	status int
	err    error
}

// reason returns a stable word for programs: the node's, or one for the status.
func (e *exitError) reason() string {
	return cmp.Or(client.Reason(e.err), map[int]string{
		exitNegative: "negative", exitUsage: "usage", exitUnreachable: "unreachable",
	}[e.status])
}

func (e *exitError) Error() string {
	if e.err == nil {
		return ""
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

func main() {
	logging.Disable() // go-redis logs every failed dial; package subscriber logs what matters

	ctx := untilSignal()
	trimLibpqVariables()
	env := environment{variables: os.Environ(), catchHangups: catchHangups}
	os.Exit(run(ctx, env, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// untilSignal returns a context that the first SIGINT or SIGTERM cancels. By then, a second signal
// ends the process.
func untilSignal() context.Context {
	caught, stopCatching := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	ctx, cancel := context.WithCancelCause(context.Background())
	context.AfterFunc(caught, func() {
		stopCatching()
		cancel(context.Cause(caught))
	})
	return ctx
}

func catchHangups() <-chan os.Signal {
	hups := make(chan os.Signal, 1)
	signal.Notify(hups, syscall.SIGHUP)
	return hups
}

// run runs a command line and returns its exit status. A command that serves stops when ctx ends.
func run(ctx context.Context, env environment, args []string, in io.Reader,
	out, errs io.Writer) int {
	root := rootCommand(env)
	root.SetArgs(args)
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errs)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return 0
	}
	e, ok := errors.AsType[*exitError](err)
	if !ok { // from cobra or from the check of a flag
		e = &exitError{status: exitUsage, err: err}
	}
	printError(errs, e, wantsJSON(args))
	return e.status
}

func rootCommand(env environment) *cobra.Command {
	root := &cobra.Command{
		Use:   "tenantry",
		Short: "An authorization and entitlement cache for multi-tenant services",
		Long: `Tenantry is an authorization and entitlement cache for multi-tenant services. It
keeps users, roles, plans, and credits in memory, follows their changes, and
reports with each answer how fresh it is. Your HTTP service or PostgreSQL
database (the origin) stays the source of truth.

Exit status:
  0  success
  1  the request is denied, the item does not exist, or a check fails
  2  wrong usage or an invalid configuration
  3  the cluster, Redis, or the origin is unreachable

Errors go to standard error. With -o json they are one JSON object:
{"error": "…", "reason": "…"}`,
		Example: `  # Try it: a cluster, Redis, and sample data in one process
  tenantry demo`,
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	addVersionFlag(root)
	root.CompletionOptions.HiddenDefaultCmd = true
	addGroup(root, "Run:", demoCommand(), devCommand(env), serveCommand(env), configCommand(env),
		kindsCommand(env), postgresCommand(env), gatewayCommand(env), tokenCommand(env),
		sampleWrapperCommand(env), sizeCommand(env))
	addGroup(root, "Read:", getCommand(env), checkCommand(env), authorizeCommand(env),
		explainCommand(env), watchCommand(env))
	addGroup(root, "Inspect and operate a cluster:", membersCommand(env), ringCommand(env),
		tenantsCommand(env), tenantCommand(env), auditCommand(env), invalidateCommand(env),
		drainCommand(env), benchCommand(env))
	addGroup(root, "Work with change events:", publishCommand(env), eventsCommand(env))
	root.AddCommand(versionCommand())
	acceptTypedFlags(root)
	return root
}

// addVersionFlag adds --version, which takes the place of the help. Cobra's own flag would need a
// template. With text/template, the linker keeps all exported methods: 14 MiB of resident memory.
func addVersionFlag(root *cobra.Command) {
	wanted, help := root.Flags().Bool("version", false, "print the version"), root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		if *wanted {
			fmt.Fprintln(c.OutOrStdout(), thisBuild().line())
		} else {
			help(c, args)
		}
	})
}

// addGroup adds commands that the help lists under a title, in alphabetical order.
func addGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, c := range commands {
		c.GroupID = title
	}
	root.AddCommand(commands...)
}

// progress is a status line on a terminal. It prints nothing to files and pipes.
type progress struct {
	w     io.Writer // nil: not a terminal, or ended
	shown bool
}

func newProgress(w io.Writer) *progress {
	if !isTerminal(w) {
		return &progress{}
	}
	return &progress{w: w}
}

// isTerminal reports whether w is a character device.
func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	stat, err := f.Stat()
	return err == nil && stat.Mode()&os.ModeCharDevice != 0
}

// clearLine moves the cursor to the start of the line and clears it.
const clearLine = "\r\x1b[K"

// update replaces the line.
func (p *progress) update(text string) {
	if p.w != nil {
		fmt.Fprint(p.w, clearLine+text)
		p.shown = true
	}
}

// end keeps the last text and starts a new line.
func (p *progress) end() {
	if p.shown {
		fmt.Fprintln(p.w)
	}
	p.w, p.shown = nil, false
}

// clear removes the line.
func (p *progress) clear() {
	if p.shown {
		fmt.Fprint(p.w, clearLine)
	}
	p.w, p.shown = nil, false
}
