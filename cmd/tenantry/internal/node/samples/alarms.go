package samples

import (
	"log/slog"
	"time"

	"github.com/tenantry/tenantry/rpc/auth"
)

const (
	// alarmInterval is the time between two lines about a fault that lasts.
	alarmInterval = time.Minute
	// strayRefusals may happen in a sample of an idle node.
	strayRefusals = 2
)

// alarms logs the outages in which a node looks healthy. It applies the rules of the alerts
// TenantryRequestsRefused and TenantryDecisionsStale to one sample of one node.
type alarms struct {
	log                *slog.Logger
	refusedAt, staleAt time.Time // of the last line
}

func (a *alarms) checkRefusals(before, after *totals, now time.Time) {
	var refused, most float64
	var mainReason string
	for reason, total := range after.refused {
		n := total - before.refused[reason]
		refused += n
		if n > most {
			most = n
			mainReason = reason
		}
	}
	const expired = string(auth.ErrExpired)
	isStray := refused <= strayRefusals && after.refused[expired] == before.refused[expired]
	if isStray || refused <= after.accepted-before.accepted || now.Sub(a.refusedAt) < alarmInterval {
		return
	}
	a.refusedAt = now
	a.log.Error("most requests are refused, check the tokens and certificates of clients",
		"reason", mainReason, "refused", int(refused))
}

func (a *alarms) checkStale(before, after *totals, now time.Time) {
	stale := after.staleYeses - before.staleYeses
	yeses := after.decisions["yes"] - before.decisions["yes"]
	failed := after.decisions["error"] - before.decisions["error"]
	if stale <= (yeses+failed)/2 || now.Sub(a.staleAt) < alarmInterval {
		return
	}
	a.staleAt = now
	a.log.Error("most decisions are a stale yes, which gets 503",
		"refused", int(stale))
}
