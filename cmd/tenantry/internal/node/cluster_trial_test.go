package node

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// ReloadWhole reloads a node, and tries its changed kinds once. The external tests use it too.
func (n *Node) ReloadWhole(ctx context.Context, cfg *config.Config) error {
	err := n.Reload(cfg)
	if untried, ok := errors.AsType[*untriedError](err); ok {
		if err = untried.try(ctx); err == nil {
			untried.finish()
		}
		n.explainKeptKinds(err)
	}
	return err
}

// reloadEdited gives a node the kinds with one text replaced.
func (s *startTest) reloadEdited(n *testNode, from, to string) error {
	s.editKinds(from, to)
	cfg := n.settings.Load().cfg
	s.change(&cfg)
	return n.ReloadWhole(s.Context(), &cfg)
}

// wantAnswers expects the values of the first kinds, also for a tenant that is not active.
func (s *startTest) wantAnswers(n *testNode) {
	s.Helper()
	for _, tenant := range []string{"t0", "cold"} {
		for _, kind := range []string{"cost", "user"} {
			if e, err := n.client.Get(s.Context(), tenant, kind, "a"); err != nil || string(e.Value) != "1" {
				s.Errorf("%s of %s: %s, %v", kind, tenant, e.Value, err)
			}
		}
	}
}

const newKind = `  - name: user`

func addedKind(paths string) string {
	return "  - {name: added, class: reference, ttl: 1h, topics: [{name: changes}], " +
		"event: {key: event.data.key}, document: {key: doc.key}, origin: " + paths + "}\n" + newKind
}

func TestReloadKeepsTheKindsAfterATypo(t *testing.T) {
	t.Parallel()
	routes := map[string]http.HandlerFunc{
		"404 with JSON": answering(http.StatusNotFound, "{}"),
		"404 with HTML": answering(http.StatusNotFound, "<h1>Not Found</h1>"),
		"a web page":    answering(http.StatusOK, "<html>"),
		"500":           answering(http.StatusInternalServerError, ""),
		"an empty list": answering(http.StatusOK, "[]"),
	}
	type typo struct {
		from, to, kind string
		route          http.HandlerFunc
	}
	typos := map[string]typo{
		"a value": {"{version: doc.version, value: doc.value}", "{value: doc.valu}", "user", nil},
		"a key":   {"key: doc.key", "key: doc.kye", "cost", nil},
		"an envelope": {
			`list: "/{tenant}/costs"`, `list: "/{tenant}/costs", items: body.data`, "cost", nil,
		},
		"a new kind": {newKind, addedKind(`{list: "/{tenant}/typo"}`), "added", routes["a web page"]},
	}
	for name, route := range routes {
		typos["a path: "+name] = typo{"/users/", "/typo/", "user", route}
		typos["only the item path: "+name] = typo{"/costs/{key}", "/typo/{key}", "cost", route}
		typos["only the list: "+name] = typo{`/costs"`, `/typo"`, "cost", route}
	}
	for name, typo := range typos {
		t.Run(name, func(t *testing.T) {
			withMembers(t, 2, func(s *startTest) {
				s.ofMembers.set(s.failing("/typo", typo.route))
				n := s.nodes[0]
				for range 3 {
					if err := s.reloadEdited(n, typo.from, typo.to); err == nil {
						s.Fatal("the reload succeeds")
					}
				}
				s.wantAnswers(n)
				if !n.isReady() || !n.says("keeps the old kinds until the new kind "+typo.kind+" works") {
					s.Error(n.Readiness())
				}
				if faults := n.faults.Recent(1); len(faults) > 0 {
					s.Errorf("the trial has left a fault: %+v", faults)
				}
			})
		})
	}
}

func TestReloadTakesKindsThatWork(t *testing.T) {
	t.Parallel()
	absent := answering(http.StatusNotFound, "{}")
	for name, c := range map[string]struct {
		from, to string
		fails    string // a part of the paths, which end with $
		fault    http.HandlerFunc
	}{
		"another path": {from: "/users/", to: "/people/"},
		"a cure":       {"/users/", "/people/", "/users/", answering(http.StatusBadGateway, "")},
		"no better":    {"/users/", "/users/x", "/users/", answering(http.StatusOK, "<html>")},
		"a bad tenant": {"/users/", "/people/", "/t0/people", answering(http.StatusOK, "<html>")},
		"no list":      {"key: doc.key,", "key: string(doc.key),", "/costs$", absent},
		"a new kind":   {from: newKind, to: addedKind(`{list: "/{tenant}/costs"}`)},
		"no items yet": {newKind, addedKind(`{list: "/{tenant}/none"}`), "/none", absent},
	} {
		t.Run(name, func(t *testing.T) {
			withMembers(t, 2, func(s *startTest) {
				s.ofMembers.set(func(w http.ResponseWriter, r *http.Request) {
					if c.fault != nil && strings.Contains(r.URL.Path+"$", c.fails) {
						c.fault(w, r)
					} else {
						s.origin.ServeHTTP(w, r)
					}
				})
				n := s.nodes[0]
				before := n.settings.Load().kinds
				if err := s.reloadEdited(n, c.from, c.to); err != nil || n.settings.Load().kinds == before {
					s.Errorf("the node keeps its kinds: %v", err)
				}
			})
		})
	}
}

func TestReloadWaitsForAnOriginThatIsDown(t *testing.T) {
	t.Parallel()
	forEachOutage(t, "a right change", func(t *testing.T, fault http.HandlerFunc) {
		withMembers(t, 2, func(s *startTest) {
			s.ofMembers.set(fault)
			n := s.nodes[0]
			if err := s.reloadEdited(n, "/users/", "/people/"); err == nil || errors.Is(err, errMisfit) {
				s.Errorf("in the outage: %v", err)
			}
			s.ofMembers.set(s.origin.ServeHTTP)
			time.Sleep(pollInterval)
			if err := s.reloadEdited(n, "/users/", "/people/"); err != nil {
				s.Errorf("after the outage: %v", err)
			}
		})
	})
}

func TestNodeWithoutTenantsTriesThoseOfTheMembers(t *testing.T) {
	withMembers(t, 0, func(s *startTest) {
		idle := s.start(3)
		s.awaitRing(time.Minute)
		const from, typo = "{version: doc.version, value: doc.value}", "{value: doc.valu}"
		if err := s.reloadEdited(idle, from, "{value: doc.version}"); err != nil {
			s.Errorf("in a cluster without tenants: %v", err)
		}
		tenant := tenantOf(s.nodes[0], s.nodes[1])
		for range 2 {
			if _, err := s.nodes[0].client.Get(s.Context(), tenant, "user", "a"); err != nil {
				s.Fatal(err)
			}
			time.Sleep(30 * time.Second)
		}
		err := s.reloadEdited(idle, from, typo)
		if !errors.Is(err, errMisfit) || idle.shard.Active() > 0 {
			s.Errorf("with %d tenants: %v", idle.shard.Active(), err)
		}
	})
}

func TestReloadTriesTheInputsOfDecisions(t *testing.T) {
	withHotCluster(t, crmLive, 3, func(h *hotCluster) {
		const file = "kinds: {preset: crm-live, overrides: {role: {document: {value: {permissions: " +
			"doc.version}}}}}"
		parsed, err := config.Options{}.Parse("c.yaml", []byte(file), nil)
		if err != nil {
			h.Fatal(err)
		}
		cfg := h.owner.settings.Load().cfg
		cfg.Kinds = parsed.Kinds
		if err := h.owner.ReloadWhole(h.Context(), &cfg); !errors.Is(err, errMisfit) {
			h.Errorf("roles whose permissions are no list: %v", err)
		}
	})
}
