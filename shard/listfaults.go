package shard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/faults"
)

// sourceLoad is the source of the faults of the loader.
const sourceLoad = "load"

// reportList reports the result of a list. One that is too large or too slow waits for its next
// refresh, and its other items are read on demand.
func (l *loader) reportList(ctx context.Context, t *tenant, k *cache.Kind, err error) {
	switch s := t.cache.ListState(k); {
	case err == nil:
		l.reportListed(t, k)
	case errors.Is(err, cache.ErrAbsent), ctx.Err() != nil:
	case s.Err != nil && s.Failures == 0:
		l.reportGivenUp(t, k, s.Err)
	default:
		l.metrics.failedLoads.Inc()
		l.log.Log(ctx, levelOf(err), "cannot load a list, retrying", "tenant", t.name,
			"kind", k.Name, "error", err)
	}
}

// reportGivenUp reports a list that gets no retry. A time-out says nothing about its size.
func (l *loader) reportGivenUp(t *tenant, k *cache.Kind, err error) {
	isSlow := errors.Is(err, cache.ErrListTooLong)
	reason := "list_too_large"
	if isSlow {
		reason = "list_too_slow"
	}
	f, isDue := l.faults.Failed(faults.Fault{
		Tenant: t.name, Kind: k.Name, Source: sourceLoad, Reason: reason, Text: err.Error(),
	})
	if !isDue {
		return
	}
	log := l.log.With("tenant", t.name, "kind", k.Name, "reason", f.Reason, "error", f.Text,
		"left_out", f.LeftOut, "now", "reading the other items one by one")
	if isSlow {
		log.Warn("list takes too long")
	} else {
		log.Warn("list is too large")
	}
}

// checkLists reports the lists that are absent. It returns false if the origin has neither a list
// nor an item of the tenant.
func (l *loader) checkLists(ctx context.Context, t *tenant, becomesLive bool) (known bool) {
	kinds, absent := l.kinds.Load(), make(map[*cache.Kind]error)
	for _, k := range kinds.listed {
		switch s := t.cache.ListState(k); {
		case errors.Is(s.Err, cache.ErrAbsent):
			absent[k] = s.Err
		case becomesLive && s.Err != nil && s.Failures == 0: // a miss may have read it
			l.reportGivenUp(t, k, s.Err)
		}
	}
	if len(absent) > 0 && !l.checkAbsent(ctx, t, absent) {
		return false
	}
	return !becomesLive || l.isKnown(ctx, t, kinds.cached)
}

// checkAbsent reports the lists that should exist, because an item does. A single list may be
// absent because it would be empty. It returns false if the origin does not know the tenant.
func (l *loader) checkAbsent(ctx context.Context, t *tenant,
	absent map[*cache.Kind]error) (known bool) {
	kinds := l.kinds.Load()
	hasNone := !slices.ContainsFunc(kinds.listed, func(k *cache.Kind) bool { return absent[k] == nil })
	if hasNone && !t.cache.HasItem(ctx, kinds.cached) {
		return t.pinned || t.isNewAndExists()
	}
	for _, k := range kinds.listed {
		switch err := absent[k]; {
		case err == nil:
		case hasNone || t.cache.HasItem(ctx, []*cache.Kind{k}):
			l.reportNoList(t, k, err)
		default:
			l.noteAbsent(t, k, err)
		}
	}
	return true
}

// noteAbsent logs the first absent list of a kind. It is no fault if the list would be empty.
func (l *loader) noteAbsent(t *tenant, k *cache.Kind, err error) {
	if _, logged := l.absentLists.LoadOrStore(k.Name, true); !logged {
		l.log.Info("list is absent", "tenant", t.name, "kind", k.Name, "error", fmt.Sprintf(
			"%v; if the route is missing, set kinds.overrides.%s to {enabled: false}", err, k.Name))
	}
}

func (l *loader) reportNoList(t *tenant, k *cache.Kind, err error) {
	f, log := l.faults.Failed(faults.Fault{
		Tenant: t.name, Kind: k.Name, Source: sourceLoad, Reason: "no_list",
		Text: fmt.Sprintf("the origin has items, but no list of %s; remove origin.list or the kind "+
			"with kinds.overrides.%[1]s: {origin: {list: null}} or "+
			"{enabled: false}, or serve the list (%v)", k.Name, err),
	})
	if log {
		l.log.Warn("origin has no list", "tenant", t.name, "kind", k.Name, "reason", f.Reason,
			"error", f.Text, "left_out", f.LeftOut, "now", "reading the items one by one")
	}
}

// reportListed ends the faults of reportNoList and reportGivenUp.
func (l *loader) reportListed(t *tenant, k *cache.Kind) {
	for _, f := range l.faults.Succeeded(t.name, k.Name, sourceLoad, "") {
		l.log.Info("origin has the list now", "tenant", t.name, "kind", k.Name, "reason", f.Reason,
			"after", time.Since(f.First), "left_out", f.LeftOut)
	}
}

// levelOf returns the level for the error of a list. The reader of the origin logs its own faults.
func levelOf(err error) slog.Level {
	if _, ok := errors.AsType[*cache.FaultError](err); ok {
		return slog.LevelDebug
	}
	return slog.LevelWarn
}

// errorReason returns why a list could not be loaded, without any address.
func errorReason(err error) string {
	if f, ok := errors.AsType[*cache.FaultError](err); ok {
		return f.Reason
	}
	if errors.Is(err, cache.ErrOverflow) {
		return "overflow"
	}
	return "failed"
}
