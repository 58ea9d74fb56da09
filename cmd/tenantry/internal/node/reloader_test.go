package node

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// reloading is a reloader that runs in a bubble, with files in a folder and a fake node.
type reloading struct {
	*testing.T
	*Reloader
	folder string
	hups   chan os.Signal
	logs   LogBuffer
	logged int // length of the log at the last call of want

	stop    func() // ends run
	kept    error  // why the node keeps its kinds
	applied []*config.Config
	refuse  func() error // by the node; nil: it accepts everything
}

func (r *reloading) Reload(cfg *config.Config) error {
	if r.refuse != nil {
		return r.refuse()
	}
	r.applied = append(r.applied, cfg)
	return nil
}

func (r *reloading) explainKeptKinds(cause error) { r.kept = cause }

// inReloader runs a test with a configuration file that names a token file.
func inReloader(t *testing.T, test func(r *reloading)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := &reloading{T: t, folder: t.TempDir(), hups: make(chan os.Signal, 1), stop: func() {}}
		r.write("token", "one")
		r.write("tenantry.yaml", "origin: {token_file: token}\n")
		r.start(filepath.Join(r.folder, "tenantry.yaml"))
		test(r)
		r.stop()
	})
}

// start runs a new reloader instead of the last one.
func (r *reloading) start(file string) {
	r.Helper()
	r.stop()
	var err error
	r.Reloader, err = NewReloader(file, nil, false)
	if err != nil {
		r.Fatal(err)
	}
	r.node, r.log = r, slog.New(slog.NewTextHandler(&r.logs, nil))
	ctx, stop := context.WithCancel(r.Context())
	var running sync.WaitGroup
	running.Go(func() { r.run(ctx, r.hups) })
	r.stop = func() {
		stop()
		running.Wait()
	}
}

func (r *reloading) write(name, text string) {
	r.Helper()
	if err := os.WriteFile(filepath.Join(r.folder, name), []byte(text), 0o600); err != nil {
		r.Fatal(err)
	}
}

// want waits and compares the log lines since the last call: each must contain its text.
func (r *reloading) want(wait time.Duration, lines ...string) {
	r.Helper()
	time.Sleep(wait)
	synctest.Wait()
	text := r.logs.String()
	got := strings.Split(strings.TrimSpace(text[r.logged:]), "\n")
	r.logged = len(text)
	if got[0] == "" {
		got = nil
	}
	if len(got) != len(lines) {
		r.Fatalf("%d log lines, want %d:\n%s", len(got), len(lines), strings.Join(got, "\n"))
	}
	for i, line := range lines {
		if !strings.Contains(got[i], line) {
			r.Errorf("got %s\nwant %s", got[i], line)
		}
	}
}

// reloadWith changes the reloader or its node, and sends SIGHUP.
func (r *reloading) reloadWith(change func()) {
	synctest.Wait()
	change()
	r.hups <- syscall.SIGHUP
}

func (r *reloading) wantMetrics(applied, failed, successful float64) {
	r.Helper()
	count := func(outcome string) float64 {
		return testutil.ToFloat64(r.metrics.reloads.WithLabelValues(outcome))
	}
	got := [3]float64{count("applied"), count("failed"), testutil.ToFloat64(r.metrics.successful)}
	if want := [3]float64{applied, failed, successful}; got != want {
		r.Errorf("applied, failed, successful: got %v, want %v", got, want)
	}
}

// inForce is the time within which a change takes effect.
const inForce = 10 * time.Second

func TestChangedFilesAreReloaded(t *testing.T) {
	inReloader(t, func(r *reloading) {
		r.want(time.Minute)
		r.write("token", "two")
		r.want(inForce, `"configuration reloaded" keys=[] files=[`+r.folder+`/token]`)
		r.write("tenantry.yaml", "origin: {token_file: token}\nlimits: {tenant_bytes: 1MiB}\n")
		r.want(inForce, `keys=[limits.tenant_bytes] files=[`+r.file+`]`)
		if n := len(r.applied); n != 2 || r.applied[1].Limits.TenantBytes != 1<<20 {
			r.Errorf("applied %d times", n)
		}
		r.want(time.Minute)
		r.wantMetrics(2, 0, 1)
	})
}

// Editors truncate a file and write it, or rename a new one over it. Both may take a moment.
func TestHalfWrittenFilesAreNotRead(t *testing.T) {
	inReloader(t, func(r *reloading) {
		path := filepath.Join(r.folder, "tenantry.yaml")
		time.Sleep(pollInterval - time.Millisecond) // the next poll sees the file half-written
		r.write("tenantry.yaml", "")
		r.want(2 * time.Millisecond)
		r.write("tenantry.yaml", "limits: {tenant_bytes: 1MiB}\n")
		r.want(inForce, "keys=[limits.tenant_bytes]", "keys=[origin.token_file]")

		if err := os.Rename(path, path+"~"); err != nil {
			r.Fatal(err)
		}
		r.want(pollInterval)
		r.write("new", "limits: {tenant_bytes: 2MiB}\n")
		if err := os.Rename(filepath.Join(r.folder, "new"), path); err != nil {
			r.Fatal(err)
		}
		r.want(inForce, "keys=[limits.tenant_bytes]")

		if err := os.Remove(path); err != nil {
			r.Fatal(err)
		}
		r.want(pollInterval)
		r.write("tenantry.yaml", "limits: {tenant_bytes: 2MiB}\n")
		r.want(inForce)
		r.wantMetrics(2, 0, 1)
	})
}

// A file that changes all the time does not delay the others forever.
func TestRestlessFileDelaysNoChange(t *testing.T) {
	inReloader(t, func(r *reloading) {
		r.write("tenantry.yaml", "origin: {token_file: token}\nlimits: {tenant_bytes: 1MiB}\n")
		time.Sleep(time.Second / 2) // no write coincides with a poll
		for i := range int(inForce / time.Second) {
			r.write("token", fmt.Sprint("token", i))
			time.Sleep(time.Second)
		}
		if len(r.applied) == 0 || r.applied[0].Limits.TenantBytes != 1<<20 {
			r.Errorf("not in force:\n%s", r.logs.String())
		}
	})
}

// Kubernetes writes a new folder and swaps the link ..data.
func TestSwappedLinksAreReloaded(t *testing.T) {
	inReloader(t, func(r *reloading) {
		swap := func(folder, token, limit string) {
			r.Helper()
			if err := os.Mkdir(filepath.Join(r.folder, folder), 0o700); err != nil {
				r.Fatal(err)
			}
			r.write(folder+"/secret", token)
			r.write(folder+"/node.yaml", "origin: {token_file: secret}\nlimits: {tenant_bytes: "+limit+"}\n")
			link := filepath.Join(r.folder, "..data")
			err := errors.Join(os.Symlink(folder, link+"_tmp"), os.Rename(link+"_tmp", link))
			if err != nil {
				r.Fatal(err)
			}
		}
		swap("..2026_01", "one", "1MiB")
		for _, name := range []string{"secret", "node.yaml"} {
			err := os.Symlink(filepath.Join("..data", name), filepath.Join(r.folder, name))
			if err != nil {
				r.Fatal(err)
			}
		}
		r.start(filepath.Join(r.folder, "node.yaml"))
		swap("..2026_02", "two", "2MiB")
		if err := os.RemoveAll(filepath.Join(r.folder, "..2026_01")); err != nil {
			r.Fatal(err)
		}
		r.want(inForce, fmt.Sprintf("keys=[limits.tenant_bytes] files=\"[%s/secret %[1]s/node.yaml]\"",
			r.folder))
	})
}

func TestBrokenFilesChangeNothing(t *testing.T) {
	inReloader(t, func(r *reloading) {
		r.write("tenantry.yaml", "limits: {tenant_bytes: 1}\ntelemetry: {log_level: loud}\n")
		r.want(inForce, `tenantry.yaml:1: limits.tenant_bytes`)
		if line := r.logs.String(); !strings.Contains(line, `tenantry.yaml:2: telemetry.log_level`) {
			r.Errorf("the log has only one mistake: %s", line)
		}
		r.want(inForce)
		r.wantMetrics(0, 1, 0)
		r.hups <- syscall.SIGHUP
		r.want(0, "keeping the current one")
		r.wantMetrics(0, 2, 0)
		r.write("tenantry.yaml", "")
		r.want(inForce, "tenantry.yaml is empty")

		// The mistake is a missing file, which nobody watches yet.
		r.write("tenantry.yaml", "origin: {token_file: later}\n")
		r.want(inForce, "origin.token_file")
		r.write("later", "x")
		r.want(inForce, "configuration reloaded", "keys=[origin.token_file]")
		r.wantMetrics(1, 4, 1)

		r.reloadWith(func() {
			r.refuse = func() error {
				return x509.CertificateInvalidError{
					Cert: new(x509.Certificate), Reason: x509.Expired,
					Detail: "current time " + time.Now().Format(time.RFC3339) + " is after the end",
				}
			}
		})
		r.want(inForce, "certificate has expired")
		r.reloadWith(func() { r.refuse = nil })
		r.want(0, "configuration reloaded")
		if n := len(r.applied); n != 2 {
			r.Errorf("applied %d times, want 2", n)
		}
	})
}

// A node that started with protection does not lose it.
func TestReloadKeepsProtection(t *testing.T) {
	inReloader(t, func(r *reloading) {
		r.reloadWith(func() { r.running.Listen.RPC = ":7070" })
		r.want(0, "the node would serve without protection: listen.rpc is :7070")
		r.reloadWith(func() { r.insecure = true })
		r.want(0, "configuration reloaded", "keys=[listen.rpc]")
	})
}

func TestRestartIsLoggedOncePerChange(t *testing.T) {
	inReloader(t, func(r *reloading) {
		const head = "origin: {token_file: token}\n"
		r.write("tenantry.yaml", head+"ring: {replicas: 3}\n"+
			"cluster: {secret_keys: [aHVudGVyMmh1bnRlcjJodQ==]}\n")
		r.want(inForce, "keys=[]", `restart" keys="[cluster.secret_keys ring.replicas]"`)
		r.write("tenantry.yaml", head+"ring: {replicas: 3, load: 2}\n")
		r.want(inForce, "keys=[]", "restart\" keys=[ring.load]")
		r.hups <- syscall.SIGHUP
		r.want(0, "keys=[] files=[]")
		r.write("tenantry.yaml", head)
		r.want(inForce, "keys=[]")
	})
}

// A pipe can be read only once. The files that it names still reload.
func TestPipeIsNotReadAgain(t *testing.T) {
	inReloader(t, func(r *reloading) {
		path := filepath.Join(r.folder, "pipe")
		if err := syscall.Mkfifo(path, 0o600); err != nil {
			r.Fatal(err)
		}
		go func() {
			text := "origin: {token_file: token}\nlimits: {tenant_bytes: 1MiB}\n"
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				r.Error(err)
			}
		}()
		r.start(path)
		r.want(time.Minute)
		r.write("token", "two")
		r.want(inForce, "keys=[] files=["+r.folder+"/token]")
		r.hups <- syscall.SIGHUP
		r.want(0, "keys=[] files=[]")
		if got := r.applied[1].Limits.TenantBytes; got != 1<<20 {
			r.Errorf("tenant_bytes is %d", got)
		}
	})
}

func TestFileWithoutKeysIsRefused(t *testing.T) {
	for _, text := range []string{"\n", " \r\n", "\ufeff", "# origin:\n", "---\n", "~", "null\n"} {
		inReloader(t, func(r *reloading) {
			r.write("tenantry.yaml", text)
			r.want(inForce, "write {} for the defaults")
			r.write("tenantry.yaml", "# the defaults\n{}\n")
			r.want(inForce, "configuration reloaded", "need a restart")
		})
	}
}
