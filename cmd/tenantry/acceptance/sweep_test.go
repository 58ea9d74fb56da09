package acceptance

import (
	"io"
	"maps"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// sweep gives nodes each slip in some files, as a reload and at a start. A no may become a yes only
// with a warning, or by an edit that a person could mean.
type sweep struct {
	files  map[string]string // tenantry.yaml, and perhaps a kinds file
	origin string            // URL; "": the files need none
	env    []string          // more variables of the nodes
	yes    probe
	nos    []probe
	// meant has the edits that give a yes without a warning, such as "start: remove auth".
	meant []string

	redis string
}

// probe is a path, followed by names and values of headers.
type probe []string

func may(tenant, user, operation string) probe {
	return probe{"/api/authorize/" + operation + "?userId=" + user, "X-Tenant-Id", tenant}
}

// The lines of a node's log.
var (
	reloadEnds = regexp.MustCompile(`configuration reloaded|cannot reload`)
	refuses    = regexp.MustCompile(`cannot reload|not ready until|(?m)^tenantry: `)
	warns      = regexp.MustCompile(
		`rules in force have changed|decisions ignore|each operation is free|drops columns|` +
			`does not compare`)
)

func (s sweep) run(t *testing.T) {
	s.redis = redistest.Start(t).Addr()
	running := s.start(t, s.files, s.origin)
	if !isYes(t, running, s.yes) || s.widens(t, running) || warns.MatchString(running.Output()) {
		t.Fatal("the files themselves give a wrong answer, or a warning")
	}
	// A start may fall back to the default of origin.url, which is no server of this test.
	origin := s.origin
	if origin == "" {
		origin = nodetest.StartOrigin(t, http.NotFoundHandler())
	}

	counts := make(map[string]int)
	var silent []string
	judge := func(name string, n *nodetest.Process, log string) {
		isRefused := refuses.MatchString(log)
		switch widens := s.widens(t, n); {
		case isRefused && widens:
			t.Errorf("%s: a yes, although the node refuses the file", name)
		case isRefused:
			counts["refused"]++
		case !widens:
			counts["no new yes"]++
		case warns.MatchString(log):
			counts["warned"]++
			t.Logf("%s: %s", name, warns.FindString(log))
		default:
			counts["meant"]++
			silent = append(silent, name)
		}
	}
	for file, text := range s.files {
		for _, e := range editsOf(t, text) {
			log := reloadWith(t, running, file, e.text)
			judge("reload: "+e.name, running, log)
			if !refuses.MatchString(log) {
				_ = running.Kill() // a reload may refuse the way back
				running = s.start(t, s.files, s.origin)
			}

			edited := maps.Clone(s.files)
			edited[file] = e.text
			started := s.start(t, edited, origin)
			judge("start: "+e.name, started, started.Output())
			_ = started.Kill()
		}
		reloadWith(t, running, file, text)
	}
	t.Log(counts)
	slices.Sort(silent)
	if want := slices.Sorted(slices.Values(s.meant)); !slices.Equal(silent, want) {
		t.Errorf("these edits give a yes without a warning:\n%s\nwant:\n%s",
			strings.Join(silent, "\n"), strings.Join(want, "\n"))
	}
}

// unlogged keeps a failed test from printing the logs of hundreds of nodes.
type unlogged struct{ testing.TB }

func (unlogged) Failed() bool { return false }

// start returns a node that is ready, or has refused its files. One that has ended has no URL.
func (s sweep) start(t *testing.T, files map[string]string, origin string) *nodetest.Process {
	folder := t.TempDir()
	for name, text := range files {
		nodetest.RewriteFile(t, filepath.Join(folder, name), text)
	}
	file := filepath.Join(folder, "tenantry.yaml")
	n := nodetest.Spawn(unlogged{t}, append([]string{
		"TENANTRY_LISTEN_RPC=127.0.0.1:0", "TENANTRY_LISTEN_ADMIN=127.0.0.1:0",
		"TENANTRY_LISTEN_GOSSIP=127.0.0.1:0", "TENANTRY_REDIS_ADDRESSES=" + s.redis,
		"TENANTRY_ORIGIN_URL=" + origin, "TENANTRY_ORIGIN_TIMEOUT=30s",
	}, s.env...), nodetest.Binary(t), "serve", file)
	n.ConfigFile = file
	serving := regexp.MustCompile(`msg=serving rpc=(\S+) admin=(\S+) `)
	nodetest.Until(t, "the node is ready, or refuses", func() bool {
		log := n.Output()
		if found := serving.FindStringSubmatch(log); found != nil {
			n.URL = "http://" + found[1]
			n.Admin = "http://" + found[2]
		}
		return refuses.MatchString(log) || (n.Admin != "" && nodetest.Answers(n.Admin+"/readyz"))
	})
	return n
}

// reloadWith replaces a file of a node, and returns the log of the reload.
func reloadWith(t *testing.T, n *nodetest.Process, file, text string) (log string) {
	before := len(n.Output())
	nodetest.RewriteFile(t, filepath.Join(filepath.Dir(n.ConfigFile), file), text)
	for done := range 2 { // the notes of the first reload come before the end of the second
		if err := n.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		nodetest.Until(t, "the reload ends", func() bool {
			log = n.Output()[before:]
			return len(reloadEnds.FindAllString(log, -1)) > done
		})
	}
	return log
}

func (s sweep) widens(t *testing.T, n *nodetest.Process) bool {
	return n.URL != "" && slices.ContainsFunc(s.nos, func(q probe) bool { return isYes(t, n, q) })
}

func isYes(t *testing.T, n *nodetest.Process, q probe) bool {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, n.URL+q[0], nil)
	if err != nil {
		t.Fatal(err)
	}
	for header := range slices.Chunk(q[1:], 2) {
		req.Header.Set(header[0], header[1])
	}
	req.Close = true
	res, err := (&http.Client{Timeout: time.Minute}).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res.StatusCode/100 == 2 && !strings.Contains(string(body), `"allowed":false`)
}
