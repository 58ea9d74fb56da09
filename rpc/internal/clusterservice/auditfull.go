package clusterservice

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/shard"
)

// progressInterval is the time between two messages of AuditTenant.
const progressInterval = 250 * time.Millisecond

// ownerAudit is the latest message about the full audit on one owner.
type ownerAudit = atomic.Pointer[tenantryv1.AuditTenantResponse]

// AuditTenant compares a whole tenant on all owners at once.
func (s *Audit) AuditTenant(ctx context.Context, req *tenantryv1.AuditTenantRequest,
	stream *connect.ServerStream[tenantryv1.AuditTenantResponse]) error {
	if err := s.admit(ctx, req.GetTenant()); err != nil {
		return err
	}
	return request.Stream[*tenantryv1.AuditTenantResponse]{
		Tenant: req.GetTenant(), Scope: auth.ScopeAdmin,
		Produce: func(ctx context.Context, send func(*tenantryv1.AuditTenantResponse) error) error {
			return s.auditOwners(ctx, req, send)
		},
	}.Run(ctx, s.requests, stream.Conn().RequestHeader(), stream.Send)
}

func (s *Audit) auditOwners(ctx context.Context, req *tenantryv1.AuditTenantRequest,
	send func(*tenantryv1.AuditTenantResponse) error) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var owners []*ownerAudit
	start := func(audit func(*ownerAudit) *tenantryv1.AuditReport) {
		o := new(ownerAudit)
		owners = append(owners, o)
		running.Go(func() {
			report := audit(o)
			o.Store(&tenantryv1.AuditTenantResponse{
				Done: o.Load().GetDone(), Total: o.Load().GetTotal(), Report: report,
			})
		})
	}
	others, self := s.owners(ctx, req.GetTenant())
	for _, to := range others {
		start(func(o *ownerAudit) *tenantryv1.AuditReport { return s.auditThere(ctx, to, req, o) })
	}
	if self {
		start(func(o *ownerAudit) *tenantryv1.AuditReport { return s.auditHere(ctx, req, o) })
	}
	for {
		select {
		case <-time.After(progressInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
		m := sumProgress(owners)
		if m.Report != nil {
			s.cluster.forgetCopies(req.GetTenant())
		}
		if err := send(m); err != nil || m.Report != nil {
			return err
		}
	}
}

// sumProgress adds up the owners. The result has a report once all of them have one.
func sumProgress(owners []*ownerAudit) *tenantryv1.AuditTenantResponse {
	sum := new(tenantryv1.AuditTenantResponse)
	var reports []*tenantryv1.AuditReport
	for _, o := range owners {
		m := o.Load()
		sum.Done += m.GetDone()
		sum.Total += m.GetTotal()
		sum.Waiting += m.GetWaiting()
		if m.GetReport() != nil {
			reports = append(reports, m.GetReport())
		}
	}
	if len(reports) == len(owners) {
		sum.Report = sumReports(reports)
	}
	return sum
}

func (s *Audit) auditHere(ctx context.Context, req *tenantryv1.AuditTenantRequest,
	latest *ownerAudit) *tenantryv1.AuditReport {
	report, err := s.auditor.CompareTenant(ctx, req.GetTenant(), func(p shard.AuditProgress) {
		latest.Store(&tenantryv1.AuditTenantResponse{
			Done: uint64(p.Done), Total: uint64(p.Total), Waiting: uint64(p.Waiting),
		})
	})
	m := reportMessage(s.cluster.name, &report)
	if err != nil {
		m.Nodes[0].Error = problem(err)
	}
	return m
}

// auditThere follows the audit of another node. It gives up if that node is silent.
func (s *Audit) auditThere(ctx context.Context, to shard.Peer, req *tenantryv1.AuditTenantRequest,
	latest *ownerAudit) *tenantryv1.AuditReport {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(peerTimeout, cancel)
	defer silence.Stop()
	stream, err := s.cluster.clients.Audit(to).AuditTenant(ctx, req)
	if err != nil {
		return missingReport(to.Name)
	}
	defer stream.Close()
	for stream.Receive() {
		silence.Reset(peerTimeout)
		latest.Store(stream.Msg())
		if report := stream.Msg().GetReport(); report != nil {
			return report
		}
	}
	return missingReport(to.Name)
}
