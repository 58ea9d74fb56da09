package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/client"
)

func ringCommand(env environment) *cobra.Command {
	var tenant string
	return queryCommand(env, &cobra.Command{
		Use:   "ring [TENANT]",
		Short: "Show the ring, or the owners of a tenant",
		Long: `Show the consistent-hash ring as one node sees it. For each node, OWNED counts
the partitions that it owns, and PRIMARY those where it is the primary owner.

With a tenant, also show its partition and its owners.`,
		Example: "  tenantry ring\n  tenantry ring 123",
		Args:    cobra.MaximumNArgs(1),
	}, func(
		ctx context.Context, n *client.Client, args []string,
	) (*tenantryv1.GetRingResponse, error) {
		tenant = strings.Join(args, "")
		return n.Ring(ctx, tenant)
	}, func(w io.Writer, res *tenantryv1.GetRingResponse) error { return printRing(w, res, tenant) })
}

func printRing(w io.Writer, res *tenantryv1.GetRingResponse, tenant string) error {
	if res.GetEpoch() == rpc.ReplicaEpoch {
		_, err := fmt.Fprintln(w, "there is no ring: each replica answers for every tenant")
		return err
	}
	r := res.GetRing()
	if tenant != "" {
		fmt.Fprintf(w, "%s is in partition %d, owned by %s\n\n", tenant, res.GetPartition(),
			strings.Join(res.GetOwners(), ", "))
	}
	if r == nil {
		_, err := fmt.Fprintln(w, "the node has no ring yet: it answers for every tenant")
		return err
	}
	fmt.Fprintf(w, "epoch %d, %d partitions, %s each, algorithm %s\n\n", r.GetEpoch(),
		r.GetPartitions(), pluralize(int(r.GetReplicas()), "owner"), r.GetAlgorithm())
	primary, owned := countPartitions(r)
	page := newTable(w)
	page.row("MEMBER", "PRIMARY", "SHARE", "OWNED", "ZONE", "ADDRESS")
	for i, m := range r.GetMembers() {
		share := 100 * float64(primary[i]) / float64(max(r.GetPartitions(), 1))
		page.row(m.GetName(), strconv.Itoa(primary[i]), fmt.Sprintf("%.1f %%", share),
			strconv.Itoa(owned[i]), printableCell(m.GetZone()), printableCell(m.GetRpcAddress()))
	}
	return page.Flush()
}

// countPartitions counts the partitions of each member.
func countPartitions(r *tenantryv1.Ring) (primary, owned []int) {
	primary, owned = make([]int, len(r.GetMembers())), make([]int, len(r.GetMembers()))
	for i, owner := range r.GetOwners() {
		if int(owner) >= len(owned) {
			continue
		}
		if owned[owner]++; i%int(r.GetReplicas()) == 0 {
			primary[owner]++
		}
	}
	return primary, owned
}

func tenantCommand(env environment) *cobra.Command {
	var node string
	c := queryCommand(env, &cobra.Command{
		Use:   "tenant TENANT [--node NAME]",
		Short: "Show a tenant's state, memory, kinds, reads, events, and errors",
		Long: `Show a tenant on all of its owners together: its state, memory, kinds, reads,
latest events, and latest errors. Counts and sizes are sums, so an entry that
two nodes hold counts twice. An owner that does not answer is shown as missing.
With --node, show one node.

Counters start when a node activates the tenant. This command does not
activate it: an inactive tenant is shown as cold.`,
		Example: "  tenantry tenant 123\n  tenantry tenant 123 --node node-2 -o json",
		Args:    cobra.ExactArgs(1),
	}, func(
		ctx context.Context, n *client.Client, args []string,
	) (*tenantryv1.GetTenantResponse, error) {
		return n.TenantOn(ctx, args[0], node)
	}, printTenant)
	c.Flags().StringVar(&node, "node", "", "show only the node with this `NAME`")
	return c
}

func printTenant(w io.Writer, t *tenantryv1.GetTenantResponse) error {
	page := newTable(w)
	page.row("tenant", t.GetTenant())
	page.row("node", describedNodes(t))
	page.row("owners", strings.Join(t.GetOwners(), ", "))
	if missing := t.GetMissingOwners(); len(missing) > 0 {
		page.row("missing", strings.Join(missing, ", ")+" (no answer, not included)")
	}
	if t.GetState() == tenantryv1.TenantState_TENANT_STATE_COLD {
		page.row("state", "cold")
		page.row("memory", "0 of "+bytesText(t.GetBytesLimit()))
		printLoad(page, t.GetLoad())
		return errors.Join(page.Flush(), printFaults(w, t.GetFaults()))
	}
	printState(page, t)
	printStats(page, t)
	return errors.Join(page.Flush(), printNodes(w, t.GetNodes()), printKinds(w, t.GetKinds()),
		printEvents(w, t.GetLastEvents()), printFaults(w, t.GetFaults()))
}

func describedNodes(t *tenantryv1.GetTenantResponse) string {
	if len(t.GetNodes()) == 0 {
		return t.GetNode()
	}
	names := make([]string, len(t.GetNodes()))
	for i, n := range t.GetNodes() {
		names[i] = n.GetNode()
	}
	return strings.Join(names, ", ") + " together"
}

// printNodes prints the nodes that a description adds up.
func printNodes(w io.Writer, nodes []*tenantryv1.TenantSummary) error {
	if len(nodes) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	return printTenants(w, nodes, false)
}

// printFaults prints the latest faults, the latest first.
func printFaults(w io.Writer, faults []*tenantryv1.Fault) error {
	if len(faults) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	page := newTable(w)
	page.row("FAULT", "AGE", "OVER", "FAILURES", "NODE", "KIND", "TEXT")
	for _, f := range faults {
		page.row(printableCell(f.GetReason()), durationText(f.GetAge().AsDuration()),
			yesNo(f.GetOver()), countText(uint64(f.GetFailures())), printableCell(f.GetNode()),
			printableCell(f.GetKind()), printableCell(f.GetText()))
	}
	return page.Flush()
}

func printState(page table, t *tenantryv1.GetTenantResponse) {
	state := fmt.Sprintf("%s for %s, idle %s", stateText(t.GetState()),
		durationText(t.GetInState().AsDuration()), durationText(t.GetIdle().AsDuration()))
	if t.GetPreloaded() {
		state += ", preloaded"
	}
	page.row("state", state)
	page.row("generation", strconv.FormatUint(t.GetGeneration(), 10))
	page.row("doubtful", yesNo(t.GetDoubtful()))
	proof := "none"
	if t.GetProofAge() != nil {
		proof = durationText(t.GetProofAge().AsDuration()) + " ago"
	}
	page.row("proof", proof)
	printLoad(page, t.GetLoad())
	page.row("memory", bytesText(t.GetBytes())+" of "+bytesText(t.GetBytesLimit()))
	page.row("channels", strconv.Itoa(len(t.GetChannels())))
	for _, channel := range t.GetChannels() {
		page.row("", channel)
	}
}

func printStats(page table, t *tenantryv1.GetTenantResponse) {
	s := t.GetCacheStats()
	page.row("cacheStats", fmt.Sprintf("criticalHits %d, criticalMisses %d, "+
		"referenceHits %d, referenceMisses %d, avgResponseTime %s",
		s.GetCriticalHits(), s.GetCriticalMisses(), s.GetReferenceHits(), s.GetReferenceMisses(),
		durationText(s.GetAvgResponseTime().AsDuration())))
	page.row("counts", fmt.Sprintf("%d reads, %d origin requests, %d evictions, %d events",
		t.GetRequests(), t.GetOriginRequests(), t.GetEvictions(), t.GetEvents()))
}

// printLoad prints the state of the origin's lists: their age, or why they are missing.
func printLoad(page table, l *tenantryv1.TenantLoad) {
	var parts []string
	if l.GetAge() != nil {
		parts = append(parts, "read "+durationText(l.GetAge().AsDuration())+" ago")
	}
	if n := len(l.GetMissingKinds()); n > 0 {
		parts = append(parts, "missing "+strings.Join(l.GetMissingKinds(), ", "))
	}
	if l.GetError() != "" {
		parts = append(parts, fmt.Sprintf("failed: %s (%d in a row)", printableCell(l.GetError()),
			l.GetFailures()))
	}
	if l.GetRetryIn() != nil {
		parts = append(parts, "next retry in "+durationText(l.GetRetryIn().AsDuration()))
	}
	if len(parts) > 0 {
		page.row("lists", strings.Join(parts, "; "))
	}
}

func printKinds(w io.Writer, kinds []*tenantryv1.TenantKind) error {
	fmt.Fprintln(w)
	page := newTable(w)
	page.row("KIND", "CLASS", "ENTRIES", "NEGATIVE", "BYTES", "COMPLETE", "HITS", "MISSES", "TTL")
	for _, k := range kinds {
		page.row(k.GetKind(), k.GetClass(), countText(k.GetEntries()),
			countText(k.GetNegativeEntries()), bytesText(k.GetBytes()), yesNo(k.GetComplete()),
			countText(k.GetHits()), countText(k.GetMisses()), durationText(k.GetTtl().AsDuration()))
	}
	return page.Flush()
}

// printEvents prints the latest events, newest first.
func printEvents(w io.Writer, events []*tenantryv1.TenantEvent) error {
	if len(events) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	page := newTable(w)
	page.row("EVENT", "AGE", "EFFECT", "KIND", "KEY", "VERSION", "TOPIC", "TYPE")
	for _, e := range events {
		version, effect := "-", e.GetEffect()
		if e.Version != nil {
			version = countText(e.GetVersion())
		}
		if e.GetReason() != "" {
			effect += ": " + e.GetReason()
		}
		page.row(printableCell(e.GetEventId()), durationText(e.GetAge().AsDuration()),
			printableCell(effect),
			printableCell(e.GetKind()), printableCell(e.GetKey()), version,
			printableCell(e.GetTopic()), printableCell(e.GetType()))
	}
	return page.Flush()
}

// table writes aligned columns.
type table struct{ *tabwriter.Writer }

func newTable(w io.Writer) table { return table{tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)} }

func (t table) row(cells ...string) { fmt.Fprintln(t, strings.Join(cells, "\t")) }

// printableCell makes untrusted text safe for a terminal and for a table cell.
func printableCell(text string) string {
	if text == "" {
		return "-"
	}
	if strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(text)
	}
	return text
}

func stateText(s tenantryv1.TenantState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "TENANT_STATE_"))
}

// durationText returns a duration in seconds, as JSON has it: "300s", "1.500s". Tables, logs, and
// texts use it. It rounds in the same way as ClusterService.
func durationText(d time.Duration) string {
	precision := time.Millisecond
	if d < time.Millisecond {
		precision = time.Microsecond
	}
	text, _ := protojson.Marshal(durationpb.New(d.Round(precision)))
	return strings.Trim(string(text), `"`)
}

func countText(n uint64) string { return strconv.FormatUint(n, 10) }

func bytesText(n uint64) string { return config.Size(n).Rounded() }

// pluralize returns a count with its noun.
func pluralize(n int, noun string) string {
	if n == 1 {
		return "one " + noun
	}
	return strconv.Itoa(n) + " " + noun + "s"
}
