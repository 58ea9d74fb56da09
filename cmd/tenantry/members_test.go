package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// fixedMembers is node a, which always lists the same members.
type fixedMembers struct {
	tenantryv1connect.UnimplementedClusterServiceHandler

	members []*tenantryv1.Member
}

func (f fixedMembers) ListMembers(context.Context,
	*tenantryv1.ListMembersRequest) (*tenantryv1.ListMembersResponse, error) {
	return &tenantryv1.ListMembersResponse{Node: "a", Epoch: 42, Members: f.members}, nil
}

// runMembers runs the command against a node with these members.
func runMembers(t *testing.T, members ...*tenantryv1.Member) result {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle(tenantryv1connect.NewClusterServiceHandler(fixedMembers{members: members}))
	server := httptest.NewServer(mux)
	defer server.Close()
	got := tenantry("", "members", "--server", server.URL)
	got.expect(t, 0, "MEMBER", "")
	return got
}

func TestMembersInTrouble(t *testing.T) {
	t.Parallel()
	const ready = tenantryv1.Member_STATE_READY
	slow := []string{"the origin does not answer"}
	got := runMembers(t,
		&tenantryv1.Member{Name: "a", State: ready, BusLive: true, Release: "0.8.0", Degraded: slow},
		&tenantryv1.Member{
			Name: "b", State: ready, Release: "0.8.0", Reasons: []string{"cut off"}, Degraded: slow,
		},
		&tenantryv1.Member{Name: "c", State: ready, BusLive: true, Unreachable: true},
		&tenantryv1.Member{Name: "d", State: tenantryv1.Member_STATE_DEAD},
		&tenantryv1.Member{Name: "old", State: ready, BusLive: true, ActiveTenants: 7},
	)
	var rows []string
	for line := range strings.Lines(got.out) {
		rows = append(rows, strings.Join(strings.Fields(line), " "))
	}
	wantRows := []string{
		"MEMBER STATE BUS TENANTS LOADING ZONE ADDRESS VERSION ORIGIN WAITING RECOVERY RELEASE",
		"a ready live 0 0 - - - - - - 0.8.0",
		"b unready lost 0 0 - - - - - - 0.8.0",
		"c unreachable live - - - - - - - - -",
		"d dead lost - - - - - - - - -",
		"old ready live 7 0 - - - - - - -",
	}
	if diff := cmp.Diff(wantRows, rows); diff != "" {
		t.Error(diff)
	}
	const want = `
c: does not answer a at the rpc port
b: not ready: cut off
a, b: degraded: the origin does not answer
`
	if diff := cmp.Diff(want, got.errs); diff != "" {
		t.Error(diff)
	}
}

func TestHealthyMembersPrintOnlyTheTable(t *testing.T) {
	t.Parallel()
	got := runMembers(t,
		&tenantryv1.Member{Name: "a", State: tenantryv1.Member_STATE_READY},
		&tenantryv1.Member{Name: "b", State: tenantryv1.Member_STATE_LEFT, Unreachable: true},
	)
	if got.errs != "" {
		t.Error(got.errs)
	}
}

func TestTroublesOfMembersAreBoundedAndPrintable(t *testing.T) {
	t.Parallel()
	var members []*tenantryv1.Member
	for i := range 50 {
		members = append(members, &tenantryv1.Member{
			Name:     fmt.Sprintf("n%d", i),
			Degraded: []string{fmt.Sprintf("peer n%d is unreachable", i+1), "common"},
		})
	}
	members[49].Degraded = []string{"two\nlines\x1b[2J" + strings.Repeat("x", 10_000)}
	got := runMembers(t, members...)
	got.expect(t, 0, "", "\nn0, n1, n2, n3, and 45 more: degraded: common\n")
	got.expect(t, 0, "", `n49: degraded: "two\nlines\x1b[2Jxxx`)
	got.expect(t, 0, "", "\nand 31 more, which -o json shows\n")
	if len(got.errs) > 2000 {
		t.Errorf("the troubles take %d bytes", len(got.errs))
	}
}
