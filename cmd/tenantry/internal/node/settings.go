package node

import (
	"context"
	"fmt"

	"github.com/tenantry/tenantry/cache/wakeup"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/auth"
)

// settings is a configuration with the contents of its files. It is immutable.
type settings struct {
	credentials

	cfg         config.Config
	kinds       *kinds.Set
	decisions   rpc.DecisionOptions
	encryption  *config.Encryption
	gateway     *rpc.Gateway
	endUserKeys *auth.Keys // nil without gateway.jwt
}

// load reads the files of a configuration. It changes nothing.
func (n *Node) load(cfg *config.Config) (s *settings, err error) {
	s = &settings{cfg: *cfg}
	if s.kinds, err = cfg.Kinds.Set(); err != nil {
		return nil, err
	}
	s.kinds.OnWarning(n.warnings.report)
	s.decisions = cfg.DecisionOptions(s.kinds)
	s.credentials, err = loadAuth(&cfg.Auth, cfg.Tenants.Case, n.auth.Keys())
	if err != nil {
		return nil, err
	}
	if s.gateway, s.endUserKeys, err = n.loadGateway(&cfg.Gateway); err != nil {
		return nil, err
	}
	if s.encryption, err = cfg.Encryption(); err != nil {
		return nil, err
	}
	return s, nil
}

// Reload applies the keys that can change in a running node, and reads their files again: all of
// them or, if it returns an error, none. [config.ReloadableKeys] lists them. All other keys are
// ignored. Calls must not overlap.
//
// Reload never waits for the origin. If a kind needs a trial, it keeps the kinds and the settings
// that depend on them, applies the rest, and returns an [*untriedError].
func (n *Node) Reload(cfg *config.Config) error {
	s, err := n.load(cfg)
	if err != nil {
		return err
	}
	current := n.settings.Load()
	if err := cfg.CheckLostInputs(current.kinds, s.kinds); err != nil {
		return err
	}
	if err := cfg.CheckTopics(s.kinds); err != nil {
		return fmt.Errorf("only a restart changes redis.mode: %w", err)
	}
	// A node starts before the URL of its keys answers, but a running node requests new keys first.
	if err := tryKeys("auth.jwt.jwks", s.keys, current.keys); err != nil {
		return err
	}
	if err := tryKeys(endUserKeys, s.endUserKeys, current.endUserKeys); err != nil {
		return err
	}
	var replaceOrigin func()
	var try func(context.Context) error
	if !s.kinds.Equal(current.kinds) {
		all, err := kindsOfOrigin(s.kinds, n.database, n.log)
		if err != nil {
			return err
		}
		if replaceOrigin, err = n.origin.PrepareKinds(all); err != nil {
			return err
		}
		if try, err = n.trialOf(s, current, all); err != nil {
			return err
		}
	}
	if n.member != nil {
		// This may fail, but then it has changed nothing.
		if err := n.member.cluster.SetKeys(gossipKeys(cfg)); err != nil {
			return fmt.Errorf("cluster.secret_keys: %w", err)
		}
	}
	if try == nil {
		n.replace(s, replaceOrigin)
		return nil
	}
	meanwhile := s.withKindsOf(current)
	n.apply(meanwhile)
	return &untriedError{
		inForce: &meanwhile.cfg, try: try, finish: func() { n.replace(s, replaceOrigin) },
	}
}

// withKindsOf returns a copy with other kinds, and with the settings that interpret their data.
func (s *settings) withKindsOf(other *settings) *settings {
	mixed := *s
	mixed.kinds = other.kinds
	mixed.decisions = other.decisions
	mixed.cfg.Kinds = other.cfg.Kinds
	mixed.cfg.Decisions = other.cfg.Decisions
	mixed.cfg.Decisions.ConfirmNo = s.cfg.Decisions.ConfirmNo
	return &mixed
}

// replace applies the settings of a reload. If the kinds are the same, replaceOrigin is nil.
func (n *Node) replace(s *settings, replaceOrigin func()) {
	before := n.Rules()
	if replaceOrigin != nil {
		// The bus pauses, so that no event meets kinds that have not decoded it. Entries of unchanged
		// kinds stay.
		n.bus.Replace(busKinds{s.kinds}, func() {
			if n.changes != nil {
				n.changes.SetKinds(s.kinds)
			}
			replaceOrigin()
			n.shard.ReplaceKinds(n.cache.ReplaceKinds(s.kinds.Cache()))
			n.settings.Store(s) // kindsOfTopic must know the new topics before their first event
		})
	}
	n.apply(s)
	if rules := n.Rules(); rules == before {
		n.log.Info("rules in force", "rules", rules)
	} else {
		n.log.Warn("rules in force have changed", "rules", rules, "before", before)
	}
}

// Rules states the rules of decisions that are in force.
func (n *Node) Rules() string {
	s := n.settings.Load()
	return s.cfg.Rules(s.kinds)
}

// apply puts settings in force, at the start and at each reload.
func (n *Node) apply(s *settings) {
	l := &s.cfg.Limits
	n.auth.Replace(s.authenticate, s.keys)
	n.endUsers.Replace(s.gateway.EndUser, s.endUserKeys)
	n.settings.Store(s)
	n.tls.current.Store(s.encryption)
	n.limits.set(l)
	n.memory.limitsChanged()
	n.cache.SetGrace(s.cfg.Coherence.Grace)
	n.cache.SetAdaptiveTTL(adaptiveTTL(&s.cfg.Kinds.AdaptiveTTL))
	n.shard.SetLimits(shardLimits(&s.cfg))
	wakeup.Poke(n.applied)
}

// decisionSettings returns the settings of decisions that are in force.
func (n *Node) decisionSettings() rpc.DecisionSettings {
	s := n.settings.Load()
	return rpc.DecisionSettings{
		Active: s.cfg.Kinds.ActiveStatuses, ConfirmNo: s.cfg.Decisions.ConfirmNo, Options: s.decisions,
	}
}

// kindsOfTopic is [kinds.Set.KindsOfTopic] for the kinds in force.
func (n *Node) kindsOfTopic(topic string) []string {
	return n.settings.Load().kinds.KindsOfTopic(topic)
}

func (n *Node) foldKey(kind, key string) string {
	s := n.settings.Load()
	return s.cfg.FoldKey(s.kinds, kind, key)
}
