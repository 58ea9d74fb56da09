package node

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

const (
	// pollInterval is the time between two looks at the files. Polling works everywhere: it sees the
	// symbolic links that Kubernetes swaps, and files on network drives.
	pollInterval = 2 * time.Second
	// maxUnsettled is the number of polls that wait for files that keep changing. A change is in force
	// after 3 polls at the latest.
	maxUnsettled = 2
)

// Reloader reloads the configuration at each SIGHUP, and when the configuration file or a file that
// it names has changed.
type Reloader struct {
	file     string
	load     func(running *config.Config) (*config.Config, error) // running is nil at the start
	interval time.Duration                                        // between polls
	insecure bool                                                 // the flag --insecure
	node     reloadable
	log      *slog.Logger
	level    slog.LevelVar
	metrics  *reloadMetrics

	running *config.Config // without the changes that need a restart
	loaded  *snapshot      // the last valid one
	failure string         // of the last attempt, without times; "": none
	trial   trial

	seen      map[string]string // checksums at the last poll
	unsettled int               // polls since the files began to change
}

// reloadable is a [Node].
type reloadable interface {
	Reload(*config.Config) error
	explainKeptKinds(cause error)
}

// NewReloader reads a configuration file, or without one the environment. Unless insecure is set,
// it refuses a reload that leaves the node without protection.
func NewReloader(file string, environ []string, insecure bool) (*Reloader, error) {
	load := func(running *config.Config) (*config.Config, error) {
		return config.Options{Running: running}.Load(file, environ)
	}
	r := &Reloader{file: file, load: load, insecure: insecure, interval: pollInterval}
	return r, r.readFirst()
}

func (r *Reloader) readFirst() error {
	loaded, err := r.readSnapshot()
	if err != nil {
		return err
	}
	r.loaded = loaded
	r.running = loaded.Config
	r.metrics = newReloadMetrics()
	return nil
}

// Config returns the configuration for [New]. Call it before Serve.
func (r *Reloader) Config() *config.Config { return r.running }

// Level returns the level of the log, which reloads change.
func (r *Reloader) Level() *slog.LevelVar { return &r.level }

// Serve runs a node, and reloads it until it has stopped: also while it drains.
func (r *Reloader) Serve(ctx context.Context, n *Node, hups <-chan os.Signal) error {
	r.node, r.log = n, n.log
	n.registry.MustRegister(r.metrics.all()...)
	return n.runWith(ctx, func(ctx context.Context) error {
		r.run(ctx, hups)
		return nil
	})
}

// run reloads until ctx ends.
func (r *Reloader) run(ctx context.Context, hups <-chan os.Signal) {
	ticker := time.NewTicker(r.interval)
	defer ticker.Stop()
	defer r.trial.stop()
	for {
		select {
		case <-hups:
			r.reload(ctx, true)
		case <-ticker.C:
			r.poll(ctx)
		case err := <-r.trial.results:
			r.tried(err)
		case <-ctx.Done():
			return
		}
	}
}

// poll reloads if the files have changed and were the same for one more poll, so that a certificate
// and its key are read together. After a failure it tries again each time, because the cause may be
// elsewhere, such as a missing file.
func (r *Reloader) poll(ctx context.Context) {
	sums := checksums(r.loaded.files)
	settled := maps.Equal(sums, r.seen)
	r.seen = sums
	switch {
	case r.failure == "" && maps.Equal(sums, r.loaded.sums):
		r.unsettled = 0
	case !settled && r.unsettled < maxUnsettled:
		r.unsettled++
	default:
		r.unsettled = 0
		r.reload(ctx, false)
	}
}

// volatile matches the parts of an error that differ at each attempt: the current time in those of
// package x509, and the local port of a connection.
var volatile = regexp.MustCompile(`\d{4}-\d\d-\d\dT\S+|:\d+->`)

// stableText returns a text that stays the same while an error repeats. A deadline may pass in any
// step of an attempt.
func stableText(err error) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return context.DeadlineExceeded.Error()
	}
	return volatile.ReplaceAllString(err.Error(), "")
}

// reload applies what can change in a running node. An invalid configuration changes nothing. The
// same mistakes are logged only once, unless an operator requested the reload.
func (r *Reloader) reload(ctx context.Context, requested bool) {
	r.trial.stop()
	if requested {
		r.failure = ""
		r.trial.failure = ""
	}
	next, err := r.read()
	var merged *config.Config
	var restart []string
	if err == nil {
		merged, _, restart = config.Reload(r.running, next.Config)
		err = r.apply(merged)
	}
	untried, isUntried := errors.AsType[*untriedError](err)
	if err != nil && !isUntried {
		r.endTrial(problemOfQuery(err))
		if r.countFailure(&r.failure, err) {
			r.log.Error("cannot reload the configuration, keeping the current one", "error", err)
		}
		return
	}
	files := next.changedFiles(r.loaded)
	restart = next.changedKeys(r.loaded, restart)
	r.loaded = next
	r.failure = ""

	level := merged.Telemetry.Level()
	r.level.Set(min(r.level.Level(), level)) // log the messages below at the old and the new level
	defer r.level.Set(level)
	if isUntried {
		keys := r.setRunning(untried.inForce)
		r.log.Info("trying the changed kinds, the other changes apply", "keys", keys, "files", files)
		if r.trial.failure == "" {
			r.node.explainKeptKinds(untried)
		}
		r.trial.start(ctx, untried.try, func() {
			untried.finish()
			r.reloaded(merged, files)
		})
	} else {
		r.reloaded(merged, files)
	}
	if len(restart) > 0 {
		r.log.Warn("some changes need a restart", "keys", restart)
	}
	LogNotices(r.log, merged)
}

// tried handles a result of the trial.
func (r *Reloader) tried(err error) {
	if err == nil {
		r.trial.passed()
		return
	}
	if r.countFailure(&r.trial.failure, err) {
		r.log.Error("cannot reload the kinds, keeping the current ones", "error", err)
	}
	r.node.explainKeptKinds(err)
}

// endTrial records that no kinds wait for the origin anymore. Cause is for /readyz, or nil.
func (r *Reloader) endTrial(cause error) {
	r.trial.stop()
	r.trial = trial{}
	r.node.explainKeptKinds(cause)
}

// reloaded records that a whole configuration is in force.
func (r *Reloader) reloaded(cfg *config.Config, files []string) {
	r.endTrial(nil)
	r.metrics.applied()
	keys := r.setRunning(cfg)
	r.log.Info("configuration reloaded", "keys", keys, "files", files)
}

// setRunning returns the keys that have changed.
func (r *Reloader) setRunning(cfg *config.Config) (keys []string) {
	r.running, keys, _ = config.Reload(r.running, cfg)
	return keys
}

// countFailure counts and remembers a failure, unless it repeats the last one.
func (r *Reloader) countFailure(last *string, err error) (isNew bool) {
	failure := stableText(err)
	if failure == *last {
		return false
	}
	*last = failure
	r.metrics.failed()
	return true
}

// read reads the configuration again. That is impossible for a pipe, but not for the files that the
// configuration names.
func (r *Reloader) read() (*snapshot, error) {
	info, err := os.Stat(r.file)
	switch {
	case err != nil || info.IsDir():
	case !info.Mode().IsRegular():
		return newSnapshot(r.file, checksum(r.file), r.loaded.Config), nil
	case r.loaded.sums[r.file] != checksum(r.file) && config.IsBlank(r.file):
		return nil, fmt.Errorf("%s is empty, or has only comments; write {} for the defaults", r.file)
	}
	return r.readSnapshot()
}

func (r *Reloader) apply(cfg *config.Config) error {
	if reasons := config.Insecure(cfg); len(reasons) > 0 && !r.insecure {
		return errors.New("the node would serve without protection: " + strings.Join(reasons, "; "))
	}
	return r.node.Reload(cfg)
}

// snapshot is a configuration and the checksums of its files. It takes the checksums before the
// node reads the files, so that it misses no change.
type snapshot struct {
	*config.Config

	files []string
	sums  map[string]string // by path
}

// readSnapshot reads a configuration with the environment.
func (r *Reloader) readSnapshot() (*snapshot, error) {
	sum := checksum(r.file)
	cfg, err := r.load(r.running)
	if err != nil {
		return nil, err
	}
	return newSnapshot(r.file, sum, cfg), nil
}

func newSnapshot(file, sum string, cfg *config.Config) *snapshot {
	s := &snapshot{Config: cfg, files: cfg.Files()}
	s.sums = checksums(s.files)
	if file != "" {
		s.files = append(s.files, file)
		s.sums[file] = sum
	}
	return s
}

// changedFiles returns the files whose contents have changed.
func (s *snapshot) changedFiles(before *snapshot) (files []string) {
	for _, path := range s.files {
		old, known := before.sums[path]
		if known && old != s.sums[path] && !slices.Contains(files, path) {
			files = append(files, path)
		}
	}
	return files
}

// changedKeys returns the keys whose values have changed.
func (s *snapshot) changedKeys(before *snapshot, keys []string) []string {
	_, a, b := config.Reload(before.Config, s.Config)
	return slices.DeleteFunc(keys, func(key string) bool {
		return !slices.Contains(a, key) && !slices.Contains(b, key)
	})
}

func checksums(files []string) map[string]string {
	sums := make(map[string]string, len(files))
	for _, path := range files {
		sums[path] = checksum(path)
	}
	return sums
}

// checksum returns a hash of a file's contents, or why it cannot be read. Pipes and devices have
// none, because reading them would take away what they contain.
func checksum(path string) string {
	const maxBytes = 64 << 20
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return ""
	}
	f, err := os.Open(path)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	hash := sha256.New()
	if _, err := io.Copy(hash, io.LimitReader(f, maxBytes)); err != nil {
		return err.Error()
	}
	return string(hash.Sum(nil))
}

// reloadMetrics has the same metrics as Prometheus has for its own configuration.
type reloadMetrics struct {
	reloads             *prometheus.CounterVec
	successful, changed prometheus.Gauge
}

func newReloadMetrics() *reloadMetrics {
	m := &reloadMetrics{
		reloads: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "tenantry_config_reloads_total", Help: "Reloads of the configuration, by outcome.",
		}, []string{"outcome"}),
		successful: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "tenantry_config_last_reload_successful",
			Help: "0 while the configuration on disk is invalid and the node keeps the last valid one.",
		}),
		changed: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "tenantry_config_last_reload_success_timestamp_seconds",
			Help: "Time of the last successful load of the configuration.",
		}),
	}
	m.reloads.WithLabelValues("applied")
	m.reloads.WithLabelValues("failed")
	m.successful.Set(1)
	m.changed.SetToCurrentTime()
	return m
}

func (m *reloadMetrics) all() []prometheus.Collector {
	return []prometheus.Collector{m.reloads, m.successful, m.changed}
}

func (m *reloadMetrics) applied() {
	m.reloads.WithLabelValues("applied").Inc()
	m.successful.Set(1)
	m.changed.SetToCurrentTime()
}

func (m *reloadMetrics) failed() {
	m.reloads.WithLabelValues("failed").Inc()
	m.successful.Set(0)
}
