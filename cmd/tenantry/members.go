package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/client"
)

// These limits keep the troubles of a large cluster on about one screen.
const (
	maxTroubles     = 20
	maxTroubleNames = 4
	maxTroubleRunes = 500
)

func membersCommand(env environment) *cobra.Command {
	c := &cobra.Command{
		Use:   "members",
		Short: "List the nodes of the cluster",
		Long: `List the nodes of the cluster as one node sees them. With redis.mode none, a
replica lists only itself.

STATE is "unreachable" if gossip calls a node alive, but the node does not answer
at its rpc port. It is "unready" if a node is in the ring, but fails /readyz.
A "-" stands for an unknown value.

TENANTS counts the active tenants of a node. While a node drains, these are the
tenants that it still has to hand over. LOADING counts those whose data is not
complete yet.

ORIGIN shows the node's reads of the origin and their current limit. WAITING
counts reads that wait for their turn. RECOVERY counts the lists that the node
must still read, for tenants that are loading or in doubt (may have missed an
event).

Below the table, standard error gets the messages of each node's /readyz.
docs/runbook.md explains them.`,
		Example: "  tenantry members",
		Args:    cobra.NoArgs,
	}
	return queryCommand(env, c, func(
		ctx context.Context, n *client.Client, _ []string,
	) (*tenantryv1.ListMembersResponse, error) {
		return n.Members(ctx)
	}, func(w io.Writer, all *tenantryv1.ListMembersResponse) error {
		if err := printMembers(w, all); err != nil {
			return err
		}
		printTroubles(c.ErrOrStderr(), memberTroubles(all)) // scripts may parse the table
		return nil
	})
}

func printMembers(w io.Writer, all *tenantryv1.ListMembersResponse) error {
	page := newTable(w)
	page.row("MEMBER", "STATE", "BUS", "TENANTS", "LOADING", "ZONE", "ADDRESS", "VERSION",
		"ORIGIN", "WAITING", "RECOVERY", "RELEASE")
	for _, m := range all.GetMembers() {
		bus := "lost"
		switch {
		case all.GetEpoch() == rpc.ReplicaEpoch:
			bus = "none"
		case m.GetBusLive():
			bus = "live"
		}
		active, loading := tenantCells(m)
		reads, waiting, recovery := loadCells(m.GetLoad())
		page.row(printableCell(m.GetName()), stateCell(m), bus, active, loading,
			printableCell(m.GetZone()), printableCell(m.GetRpcAddress()), printableCell(m.GetVersion()),
			reads, waiting, recovery, printableCell(m.GetRelease()))
	}
	return page.Flush()
}

func isGone(m *tenantryv1.Member) bool {
	state := m.GetState()
	return state == tenantryv1.Member_STATE_DEAD || state == tenantryv1.Member_STATE_LEFT
}

// isUnreachable reports whether only gossip reaches a member.
func isUnreachable(m *tenantryv1.Member) bool {
	return m.GetUnreachable() && !isGone(m) && m.GetState() != tenantryv1.Member_STATE_SUSPECT
}

func stateCell(m *tenantryv1.Member) string {
	switch {
	case isUnreachable(m):
		return "unreachable"
	case m.GetState() == tenantryv1.Member_STATE_READY && len(m.GetReasons()) > 0:
		return "unready"
	}
	return strings.ToLower(strings.TrimPrefix(m.GetState().String(), "STATE_"))
}

func tenantCells(m *tenantryv1.Member) (active, loading string) {
	if m.GetUnreachable() || isGone(m) {
		return "-", "-"
	}
	return countText(m.GetActiveTenants()), countText(m.GetLoadingTenants())
}

func loadCells(l *tenantryv1.NodeLoad) (reads, waiting, recovery string) {
	if l == nil {
		return "-", "-", "-"
	}
	reads = fmt.Sprintf("%d/%d", l.GetOriginInFlight(), l.GetOriginLimit())
	return reads, countText(uint64(l.GetOriginWaiting())), countText(uint64(l.GetRecoveryLists()))
}

// The ranks order the troubles. Each node may name each other one as unreachable, so those texts
// come last, where they displace no other.
const (
	rankNoAnswer = iota
	rankReason
	rankDegraded
	rankPeer
)

// memberTrouble is a text, and the members that it applies to.
type memberTrouble struct {
	rank  int
	text  string
	names []string
}

// memberTroubles returns each text once, the worst first.
func memberTroubles(all *tenantryv1.ListMembersResponse) []*memberTrouble {
	var troubles []*memberTrouble
	byText := make(map[string]*memberTrouble)
	add := func(m *tenantryv1.Member, rank int, text string) {
		t := byText[text]
		if t == nil {
			t = &memberTrouble{rank: rank, text: text}
			byText[text] = t
			troubles = append(troubles, t)
		}
		t.names = append(t.names, printableCell(m.GetName()))
	}
	for _, m := range all.GetMembers() {
		if isUnreachable(m) {
			add(m, rankNoAnswer, "does not answer "+printableCell(all.GetNode())+" at the rpc port")
		}
		for _, text := range m.GetReasons() {
			add(m, rankReason, "not ready: "+printableLine(text))
		}
		for _, text := range m.GetDegraded() {
			rank := rankDegraded
			if strings.HasPrefix(text, "peer ") {
				rank = rankPeer
			}
			add(m, rank, "degraded: "+printableLine(text))
		}
	}
	slices.SortStableFunc(troubles, func(a, b *memberTrouble) int {
		return cmp.Compare(a.rank, b.rank)
	})
	return troubles
}

// printableLine makes untrusted text safe for a terminal, and bounds its length.
func printableLine(text string) string {
	if runes := []rune(text); len(runes) > maxTroubleRunes {
		text = string(runes[:maxTroubleRunes]) + "…"
	}
	return printableCell(text)
}

func printTroubles(w io.Writer, troubles []*memberTrouble) {
	if len(troubles) == 0 {
		return
	}
	fmt.Fprintln(w)
	for _, t := range troubles[:min(len(troubles), maxTroubles)] {
		names := strings.Join(t.names[:min(len(t.names), maxTroubleNames)], ", ")
		if more := len(t.names) - maxTroubleNames; more > 0 {
			names += fmt.Sprintf(", and %d more", more)
		}
		fmt.Fprintf(w, "%s: %s\n", names, t.text)
	}
	if more := len(troubles) - maxTroubles; more > 0 {
		fmt.Fprintf(w, "and %d more, which -o json shows\n", more)
	}
}
