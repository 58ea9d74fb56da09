package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/faults"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/load"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// Service asks the origin as an application without a cache would. For a decision, it reads the
// status, the cost, and the balance side by side, and then the user's roles.
type Service struct {
	Workload

	url    string
	kinds  *kinds.Set
	reader *node.Origin
}

// NewService returns the service at t.Origin, with the paths, token, and certificates of t.Config.
// The caller closes it.
func (t *Test) NewService() (*Service, error) {
	cfg, err := config.Load(t.Config, t.Environ)
	if err != nil {
		return nil, err
	}
	cfg.Origin.URL, cfg.Origin.Timeout, cfg.Origin.Retries = config.URL(t.Origin), t.Timeout, 0
	// The limits of a node would make the origin look slower than it is.
	cfg.Origin.Concurrency = 4 * t.Concurrency
	cfg.Limits.TenantOriginConcurrency, cfg.Limits.Overrides = cfg.Origin.Concurrency, nil
	s := &Service{Workload: t.Workload, url: t.Origin}
	if s.kinds, err = cfg.Kinds.Set(); err != nil {
		return nil, err
	}
	s.reader, err = node.NewOrigin(cfg, s.kinds, faults.New(), slog.New(slog.DiscardHandler))
	return s, err
}

func (s *Service) String() string { return s.url + ", without a cache" }

// Close closes the connections.
func (s *Service) Close() { s.reader.Close() }

// Ask fits [load.Generator]. It reads the inputs of a decision, but does not decide.
func (s *Service) Ask(ctx context.Context, q load.Question) (load.Answer, error) {
	answer := load.Answer{Freshness: &tenantryv1.Freshness{Source: tenantryv1.Freshness_ORIGIN}}
	if s.Kind != "" {
		_, err := s.get(ctx, q.Tenant, s.Kind, q.Key)
		return answer, err
	}
	var reads errgroup.Group
	start := func(kind, key string) {
		reads.Go(func() error {
			_, err := s.get(ctx, q.Tenant, kind, key)
			return unlessAbsent(err)
		})
	}
	if !s.SkipCredits {
		start(kindCost, q.Operation)
		start(kindBalance, q.Key)
	}
	var status struct{ Roles []string }
	value, err := s.get(ctx, q.Tenant, kindStatus, q.Key)
	if err == nil {
		err = json.Unmarshal(value, &status)
	}
	for _, role := range status.Roles {
		start(kindRole, role)
	}
	return answer, cmp.Or(unlessAbsent(err), reads.Wait())
}

// unlessAbsent drops the error of a missing item, because that is a denial.
func unlessAbsent(err error) error {
	if errors.Is(err, cache.ErrAbsent) {
		return nil
	}
	return err
}

// probe fails if the origin does not know the key of a question. Wrong paths would otherwise look
// like quick denials.
func (s *Service) probe(ctx context.Context, q load.Question) error {
	kind := cmp.Or(s.Kind, kindStatus)
	if _, err := s.get(ctx, q.Tenant, kind, q.Key); err != nil {
		return fmt.Errorf("%s %q of tenant %s: %w", kind, q.Key, q.Tenant, err)
	}
	return nil
}

func (s *Service) get(ctx context.Context, tenant, kind, key string) ([]byte, error) {
	k := s.kinds.Kind(kind)
	if k == nil {
		return nil, fmt.Errorf("the configuration has no kind %s", kind)
	}
	doc, err := s.reader.Get(ctx, tenant, k.Cache(), key, "")
	return doc.Value, err
}
