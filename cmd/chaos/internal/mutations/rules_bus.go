package mutations

import (
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

// busMutations break the rules for proofs and fences.
func busMutations() []mutation {
	return []mutation{
		{
			"beats", "C5: a beat that does not come back is a doubt, and a PONG is no proof",
			[]edit{
				never("subscriber/attachment.go", "a.beats.overdue(now)"),
				swap("subscriber/receive.go", "d.pingProof.Load()", "new(time.Now())"),
			},
			trial{"bus-deaf", fewTenants},
		},
		{
			"second-doubt", "C5: a node that has left a live server doubts again",
			[]edit{never("subscriber/conn.go", "a.hasLeftLiveServer(lost.cause)")},
			unitTest{"cmd/tenantry/internal/node", "TestMovedBusCausesSecondDoubt"},
		},
		{
			"second-doubt-import", "C7: no import undoes the second doubt",
			[]edit{never("shard/export.go", "t.conn.status().DoubtDue && !req.DoubtDue")},
			unitTest{"cmd/tenantry/internal/node", "TestImportDoesNotUndoSecondDoubt"},
		},
		{
			"second-doubt-watch", "C5: no watch escapes the second doubt by moving",
			[]edit{never("shard/marks.go", "last.isDoubtDue")},
			unitTest{"shard", "TestWatchHasNoMarkBeforeSecondDoubt"},
		},
		{
			"reload-claims", "C3: the claims of a kind outlast its reload",
			[]edit{never("cache/kinds.go", "successor != nil")},
			unitTest{"cache", "TestChangedKindKeepsWhatEventsSaid"},
		},
		{
			"audit-import", "C11: no import undoes the verification after a finding",
			[]edit{never("cache/import.go", "i.store.isDistrusted(i.agedStart(age))")},
			unitTest{"cache", "TestImportDoesNotUndoDistrust"},
		},
		{
			"audit-kind", "C11: a finding has its whole kind verified",
			[]edit{always("shard/verify.go", "foundAt.Before(v.paused[k])")},
			unitTest{"cmd/tenantry/internal/node", "TestFindingVerifiesItsKind"},
		},
		{
			"role", "C0: only a master gives proofs",
			[]edit{never("subscriber/server.go", "!r.cfg.AllowReplica")},
			trial{"bus-demoted", wrongBus("")},
		},
		{
			"publish-proof", "C0: a server that accepts no heartbeats gives no proof",
			[]edit{swap("subscriber/server.go", "redis.IsPermissionError(err)", "err != nil")},
			trial{"bus-wrong-server", wrongBus("")},
		},
		{
			"replica-link", "C0: a replica gives proofs only while it has its master",
			[]edit{never("subscriber/server.go",
				`err != nil || seconds < 0 || fields["master_link_status"] != "up"`)},
			trial{"bus-demoted", wrongBus("allow")},
		},
		{
			"replica-silence", "C0: a replica proves only what its master has sent",
			[]edit{swap("subscriber/server.go", "time.Duration(seconds+1) * time.Second", "0")},
			unitTest{"subscriber", "TestReplicaSilenceIsRoundedUp"},
		},
		{
			"fence", "C7: an export has every event published before it",
			[]edit{
				before("subscriber/echo.go", "if attachment == nil || !c.status().Live {",
					"if c.status().Live { return nil }"),
				always("shard/marks.go", "found || mark == 0"), // marks also reveal a late exporter
			},
			trial{"node-join-late", lateExporters},
		},
	}
}

// lateExporters keeps proofs alive while the bus is late. A heartbeat takes several round trips,
// and a node without a proof exports nothing.
func lateExporters(s *engine.Settings) {
	s.Heartbeat, s.ProofTTL, s.Bound = 200*time.Millisecond, 2*time.Second, 3*time.Second
	s.Nodes, s.Tenants, s.Hot, s.Writes, s.Reads = 2, 30, 30, 120, 200
	s.Hold, s.Quiet, s.TTL = 5*time.Second, time.Second, time.Hour
}

// wrongBus lets the nodes follow a wrong server for longer than the bound.
func wrongBus(replica string) func(*engine.Settings) {
	return func(s *engine.Settings) {
		fewTenants(s)
		s.Replica, s.Hold = replica, 4*time.Second
	}
}
