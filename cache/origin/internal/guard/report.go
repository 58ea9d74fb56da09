package guard

import (
	"errors"
	"fmt"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/faults"
)

// The sources of faults; see [faults.Fault].
const (
	sourceItems    = "items"
	sourceList     = "list"
	sourceHost     = "origin"
	sourceDatabase = "database"
)

func (rt Route) source() string {
	if rt.List {
		return sourceList
	}
	return sourceItems
}

// report records and logs a failed read, and the end of the failures.
func (a *Admission) report(err error) {
	g, rt := a.guard, a.permit.route
	if rt.Kind == Trial {
		return
	}
	f, failed := errors.AsType[*cache.FaultError](err)
	if !failed {
		for _, f := range g.cfg.Faults.Succeeded(rt.Tenant, a.read.Kind, rt.source(), a.read.Key) {
			g.logger.Info("origin answers again", "tenant", f.Tenant, "kind", f.Kind, "source", f.Source,
				"reason", f.Reason, "failures", f.Failures, "after", time.Since(f.First),
				"left_out", f.LeftOut)
		}
		return
	}
	isOwn := errors.Is(f, cache.ErrStarved) || (f.NotSent && g.cfg.isStarved())
	if f.Reason == ReasonCanceled || isOwn {
		return
	}
	details := a.read.Exchange.Details()
	known := faults.Fault{
		Tenant: rt.Tenant, Kind: a.read.Kind, Source: rt.source(), Reason: f.Reason,
		Text: fmt.Sprintf("%.304s: %.300s", details.Request, f.Err), Response: details.Response,
	}
	if !isOriginFailure(err) && troubleOf(err) != Denied {
		known.Key = a.read.Key
	}
	g.logger.Debug("origin read failed", "tenant", rt.Tenant, "kind", a.read.Kind, "reason", f.Reason,
		"error", f.Err)
	if known, log := g.cfg.Faults.Failed(known); log {
		g.logger.Warn("origin reads fail", append(a.attributes(f, details), "failures", known.Failures,
			"left_out", known.LeftOut, "now", a.consequence(err))...)
	}
}

// attributes describe a failed read in the log.
func (a *Admission) attributes(f *cache.FaultError, details Details) []any {
	all := []any{"tenant", a.read.Route.Tenant, "kind", a.read.Kind}
	if a.read.Key != "" {
		all = append(all, "key", a.read.Key)
	}
	all = append(all, "reason", f.Reason, "error", f.Err, "request", details.Request)
	return append(all, details.Attributes...)
}

// consequence says what the node does after a failed read.
func (a *Admission) consequence(err error) string {
	text := "serving cached values, else answering 503"
	switch {
	case a.queue == a.guard.streams:
		text = "answering 503"
	case a.read.resumes && isOriginFailure(err):
		return "keeping the earlier pages, and reading this one again after a pause"
	case a.permit.route.List:
		text = "serving cached values, and reading other items one by one"
	}
	if d := a.guard.breakers.delay(a.permit.route); d > 0 {
		return fmt.Sprintf("%s; next try in %ds", text, (d+time.Second-1)/time.Second)
	}
	return text + "; trying again with the next read"
}

// reportNotSent records and logs a read that got no slot.
func (g *Guard) reportNotSent(kind string, rt Route, err error) {
	fault, _ := errors.AsType[*cache.FaultError](err)
	if fault.Reason != ReasonThrottled && fault.Reason != ReasonTenantReads {
		return
	}
	if g.cfg.isStarved() { // this process holds the slots for so long, and not the origin
		return
	}
	if fault.Reason == ReasonTenantReads {
		g.cfg.TenantRefused(rt.Tenant)
	}
	f, log := g.cfg.Faults.Failed(faults.Fault{
		Tenant: rt.Tenant, Kind: kind, Reason: fault.Reason, Text: fault.Err.Error(),
	})
	if log {
		g.logger.Warn("origin reads are not sent", "tenant", rt.Tenant, "kind", kind,
			"reason", fault.Reason, "error", fault.Err, "left_out", f.LeftOut,
			"now", "serving cached values, else refusing the request")
	}
}

// reportDown records and logs that the breaker for the whole origin has opened.
func (g *Guard) reportDown(err error) {
	f, log := g.cfg.Faults.Failed(faults.Fault{
		Source: g.source, Reason: Outcome(err),
		Text: fmt.Sprintf("%s does not respond: %.300s", g.source, err),
	})
	if log {
		g.logger.Warn("origin does not respond", "reason", f.Reason, "error", err,
			"now", "serving cached values, else answering 503; trying again every "+hostDelay.String())
	}
}

func (g *Guard) reportUp() {
	for _, f := range g.cfg.Faults.Succeeded("", "", g.source, "") {
		g.logger.Info("origin responds again", "reason", f.Reason, "after", time.Since(f.First))
	}
}
