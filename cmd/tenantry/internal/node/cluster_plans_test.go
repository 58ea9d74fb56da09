package node

import (
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// enforcePlans gives the new node the kind plan, which the members lack.
func (s *startTest) enforcePlans() {
	const plan = `
  - name: plan
    class: reference
    per_tenant: true
    ttl: 1h
    origin: {one: "/{tenant}/plan"}
`
	text, err := os.ReadFile(simulatedKinds)
	if err != nil {
		s.Fatal(err)
	}
	file := writeFile(s.T, append(text, plan...))
	s.change = func(cfg *config.Config) {
		cfg.Kinds.File = file
		cfg.Decisions.Plan = true
	}
}

func TestFirstNodeWithPlansWaitsForOne(t *testing.T) {
	t.Parallel()
	for name, noPlan := range map[string]http.HandlerFunc{
		"a missing item":   answering(http.StatusNotFound, "{}"),
		"a missing route":  answering(http.StatusNotFound, "<h1>Not Found</h1>"),
		"a refusal":        answering(http.StatusForbidden, "{}"),
		"another document": answering(http.StatusOK, `{"name":"pro"}`),
	} {
		t.Run(name, func(t *testing.T) {
			withMembers(t, 10, func(s *startTest) {
				s.enforcePlans()
				withoutPlans := s.failing("/plan", noPlan)
				s.ofNew.set(withoutPlans)
				n := s.start(3)
				s.wantWaiting(n, "decisions: {plan: false}")

				s.ofNew.set(func(w http.ResponseWriter, r *http.Request) {
					if r.URL.Path == "/t9/plan" {
						answering(http.StatusOK, `{"permissions":["*"]}`)(w, r)
						return
					}
					withoutPlans(w, r)
				})
				s.wantReady(n, time.Minute)
			})
		})
	}
}

func TestFirstNodeWithPlansStartsInAnOutage(t *testing.T) {
	withMembers(t, 2, func(s *startTest) {
		s.enforcePlans()
		s.origin.setDown(true)
		s.wantReady(s.start(3), 5*time.Second)
	})
}

func TestLaterNodeWithPlansNeedsNone(t *testing.T) {
	withMembers(t, 2, func(s *startTest) {
		s.enforcePlans()
		s.ofNew.set(s.failing("/plan", answering(http.StatusOK, `{"permissions":[]}`)))
		s.wantReady(s.start(3), 5*time.Second)

		s.ofNew.set(s.failing("/plan", answering(http.StatusNotFound, "{}")))
		s.wantReady(s.start(4), 5*time.Second)
	})
}
