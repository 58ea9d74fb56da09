package acceptance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

// TestGuest plays each script in testdata/guest without Tenantry, and then with it. The application
// must see the same rows, command tags, notices, errors, and output. "make acceptance PART=guest"
// runs it.
//
// A script begins after setup/schema.script. It has these steps, which go on in indented lines:
//
//	owner> SQL       runs in a session of that role; \i FILE stands for the text of a file
//	owner& SQL       only starts; the next step of the session waits for its end
//	owner? SQL       waits until the result is true
//	owner< DATA      is the input of the COPY in the first line of DATA
//	owner$ COMMAND   runs in bash, in a folder with up.sql and down.sql, the printed migrations
//	node: ACTION     see [application.act]
//
// owner2 is a second session, and owner@copy uses the database copy instead of app. A step that
// begins with + runs only with Tenantry. A step must succeed unless it ends in "-- fails SQLSTATE".
func TestGuest(t *testing.T) {
	scripts, _ := filepath.Glob("testdata/guest/*.script")
	if len(scripts) == 0 {
		t.Fatal("there are no scripts")
	}
	for _, script := range scripts {
		t.Run(strings.TrimSuffix(filepath.Base(script), ".script"), func(t *testing.T) {
			t.Parallel()
			server := startGuestServer(t)
			var seen [2][]string
			for i, side := range []string{"without", "with"} {
				ended := t.Run(side, func(t *testing.T) {
					a := newApplication(t, server, side == "with")
					a.play(script)
					seen[i] = a.seen
				})
				if !ended {
					return
				}
			}
			if diff := gocmp.Diff(seen[0], seen[1]); diff != "" {
				t.Errorf("the application notices Tenantry (-without +with):\n%s", diff)
			}
		})
	}
}

// startGuestServer starts a server without autovacuum, which would take locks and transaction IDs.
func startGuestServer(t *testing.T) *postgrestest.Server {
	return postgrestest.New(t, "autovacuum=off", "max_prepared_transactions=2", "wal_level=logical",
		"wal_retrieve_retry_interval=100ms", "shared_preload_libraries=pg_stat_statements")
}

// application plays scripts, and records their results.
type application struct {
	t        *testing.T
	server   *postgrestest.Server
	hasGuest bool
	folder   string // of the commands
	sessions map[string]*session
	node     *guestNode
	seen     []string
}

// newApplication replaces the roles and the databases of a server.
func newApplication(t *testing.T, server *postgrestest.Server, hasGuest bool) *application {
	a := &application{
		t: t, server: server, hasGuest: hasGuest, folder: t.TempDir(),
		sessions: make(map[string]*session),
	}
	if err := os.CopyFS(a.folder, os.DirFS("testdata/guest/setup")); err != nil {
		t.Fatal(err)
	}
	a.play("testdata/guest/setup/schema.script")
	return a
}

var (
	stepPattern  = regexp.MustCompile(`(?s)^(\+?)([\w@]+)([>&?<$:]) (.*?)(?: -- fails (\w{5}))?$`)
	stepsPattern = regexp.MustCompile(`(?m)^[^#\s].*(\n .*)*`)
)

func (a *application) play(script string) {
	for _, step := range stepsPattern.FindAllString(a.read(script), -1) {
		parts := stepPattern.FindStringSubmatch(step)
		if parts == nil {
			a.t.Fatalf("%s has an unknown step: %s", script, step)
		}
		isGuests, actor, how, text, wantCode := parts[1] == "+", parts[2], parts[3], parts[4], parts[5]
		if isGuests && !a.hasGuest {
			continue
		}
		output, err := a.step(actor, how, text)
		server, ok := errors.AsType[*pgconn.PgError](err)
		switch {
		case ok && server.Code == wantCode:
			output += server.Error() + server.Detail + server.Where
		case err != nil || wantCode != "":
			a.t.Fatalf("%s\nerror: %v\n%s", step, err, output)
		}
		if !isGuests {
			a.seen = append(a.seen, step+"\n"+output)
		}
	}
}

func (a *application) step(actor, how, text string) (output string, err error) {
	if file, ok := strings.CutPrefix(text, `\i `); ok {
		text = a.read(filepath.Join(a.folder, file))
	}
	switch how {
	case ":":
		a.act(text)
	case "$":
		return a.shell(actor, text)
	case "?":
		nodetest.Until(a.t, text, func() bool { return a.value(actor, text) == "t" })
	case "&":
		a.session(actor).start(a.t.Context(), text)
	case "<":
		sql, data, _ := strings.Cut(text, "\n")
		tag, err := a.session(actor).conn.CopyFrom(a.t.Context(), strings.NewReader(data), sql)
		return tag.String(), err
	default:
		return a.session(actor).run(a.t.Context(), text)
	}
	return "", nil
}

func (a *application) read(file string) string {
	text, err := os.ReadFile(file)
	if err != nil {
		a.t.Fatal(err)
	}
	return string(text)
}

// login returns the role and the database of an actor such as owner2@copy.
func login(actor string) (role, database string) {
	role, database, _ = strings.Cut(actor, "@")
	return strings.TrimRight(role, "0123456789"), cmp.Or(database, "app")
}

// stepTimeout ends a step that hangs.
const stepTimeout = 3 * time.Minute

func (a *application) shell(actor, command string) (string, error) {
	ctx, cancel := context.WithTimeout(a.t.Context(), stepTimeout)
	defer cancel()
	knex, _ := filepath.Abs("knex")
	role, database := login(actor)
	const functions = `psql() { command psql -X -q -v ON_ERROR_STOP=1 "$@"; }
		knex() { "$KNEX/node_modules/.bin/knex" --knexfile "$KNEX/knexfile.js" "$@"; }
		`
	c := exec.CommandContext(ctx, "bash", "-eu", "-o", "pipefail", "-c", functions+command)
	c.Dir, c.WaitDelay = a.folder, time.Second
	c.Env = append(c.Environ(), "PATH="+a.server.Program("")+":"+os.Getenv("PATH"),
		"TENANTRY="+nodetest.Binary(a.t), "KNEX="+knex,
		"PGHOST=127.0.0.1", fmt.Sprint("PGPORT=", a.server.Port),
		"PGUSER="+role, "PGPASSWORD="+postgrestest.Password, "PGDATABASE="+database)
	nodetest.WatchRaces(a.t, c)
	output, err := c.CombinedOutput()
	return string(output), err
}

// session is a connection of the application.
type session struct {
	conn    *pgconn.PgConn
	output  strings.Builder // of the current step
	started chan error      // nil unless a statement runs in the background
}

// session returns the session of an actor, after its statement in the background has ended.
func (a *application) session(actor string) *session {
	if s := a.sessions[actor]; s != nil {
		if err := s.wait(); err != nil {
			a.t.Fatalf("the statement of %s in the background: %v", actor, err)
		}
		return s
	}
	cfg, err := pgconn.ParseConfig(a.server.URL(login(actor)))
	if err != nil {
		a.t.Fatal(err)
	}
	s := new(session)
	cfg.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		fmt.Fprintln(&s.output, n.Severity, n.Message)
	}
	cfg.OnNotification = func(_ *pgconn.PgConn, n *pgconn.Notification) {
		fmt.Fprintln(&s.output, "notification", n.Channel, n.Payload)
	}
	s.conn, err = pgconn.ConnectConfig(a.t.Context(), cfg)
	if err != nil {
		a.t.Fatal(err)
	}
	a.t.Cleanup(func() {
		s.wait()
		s.conn.Close(context.Background())
	})
	a.sessions[actor] = s
	return s
}

// value returns the first value of the last statement's result, or nothing.
func (a *application) value(actor, sql string) string {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.t.Context(), stepTimeout)
	defer cancel()
	results, err := a.session(actor).conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		a.t.Fatalf("%s> %s\nerror: %v", actor, sql, err)
	}
	if rows := results[len(results)-1].Rows; len(rows) > 0 {
		return string(rows[0][0])
	}
	return ""
}

// run returns all that the server says about statements.
func (s *session) run(ctx context.Context, sql string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	s.output.Reset()
	results, err := s.conn.Exec(ctx, sql).ReadAll()
	for _, result := range results {
		for _, row := range result.Rows {
			fmt.Fprintf(&s.output, "%q\n", row)
		}
		fmt.Fprintln(&s.output, result.CommandTag)
	}
	fmt.Fprintf(&s.output, "transaction status %c\n", s.conn.TxStatus())
	return s.output.String(), err
}

func (s *session) start(ctx context.Context, sql string) {
	ended := make(chan error, 1)
	s.started = ended
	go func() {
		_, err := s.run(ctx, sql)
		ended <- err
	}()
}

func (s *session) wait() error {
	if s.started == nil {
		return nil
	}
	err := <-s.started
	s.started = nil
	return err
}
