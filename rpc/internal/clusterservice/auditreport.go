package clusterservice

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/shard"
)

// maxDisagreements limits the disagreements in a report.
const maxDisagreements = 100

// reportMessage converts the report of this node. [sumReports] completes it.
func reportMessage(node string, r *shard.AuditReport) *tenantryv1.AuditReport {
	m := &tenantryv1.AuditReport{Nodes: []*tenantryv1.AuditCounts{{Name: node}}}
	for kind, c := range r.Kinds {
		counts := &tenantryv1.AuditCounts{
			Name: kind, Agreed: c.Agreed, Lagging: c.Lagging, Disagreed: c.Disagreed, Volatile: c.Volatile,
		}
		m.Kinds = append(m.Kinds, counts)
		addVerdicts(m.Nodes[0], counts)
	}
	for _, d := range r.Disagreements {
		m.Disagreements = append(m.Disagreements, &tenantryv1.Disagreement{
			Node: node, Tenant: d.Tenant, Kind: d.Kind, Key: d.Key, Cause: d.Cause,
			ServedVersion: d.Served.Version, OriginVersion: d.Origin.Version,
			ServedAbsent: d.Served.Absent, OriginAbsent: d.Origin.Absent, Age: duration(time.Since(d.At)),
		})
	}
	return m
}

// noAnswer is the error of a node that has sent no result.
const noAnswer = "no answer"

// missingReport stands for a node that has sent no report.
func missingReport(node string) *tenantryv1.AuditReport {
	return &tenantryv1.AuditReport{Nodes: []*tenantryv1.AuditCounts{{Name: node, Error: noAnswer}}}
}

// sumReports adds up the reports of nodes.
func sumReports(all []*tenantryv1.AuditReport) *tenantryv1.AuditReport {
	sum := &tenantryv1.AuditReport{Total: new(tenantryv1.AuditCounts)}
	kinds := make(map[string]*tenantryv1.AuditCounts)
	for _, r := range all {
		sum.Nodes = append(sum.Nodes, r.GetNodes()...)
		sum.Disagreements = append(sum.Disagreements, r.GetDisagreements()...)
		for _, k := range r.GetKinds() {
			if kinds[k.Name] == nil {
				kinds[k.Name] = &tenantryv1.AuditCounts{Name: k.Name}
			}
			addVerdicts(kinds[k.Name], k)
			addVerdicts(sum.Total, k)
		}
	}
	byName := func(a, b *tenantryv1.AuditCounts) int { return cmp.Compare(a.Name, b.Name) }
	slices.SortFunc(sum.Nodes, byName)
	sum.Kinds = slices.SortedFunc(maps.Values(kinds), func(a, b *tenantryv1.AuditCounts) int {
		return cmp.Or(cmp.Compare(b.Disagreed, a.Disagreed), byName(a, b))
	})
	sum.Disagreements = latest(sum.Disagreements, maxDisagreements)
	for _, c := range append(slices.Concat(sum.Nodes, sum.Kinds), sum.Total) {
		c.Samples = c.Agreed + c.Lagging + c.Disagreed
		c.Bound95 = lowerBound(float64(c.Agreed), float64(c.Disagreed))
		c.Nines = math.Log10(1 / (1 - c.Bound95))
	}
	return sum
}

func addVerdicts(sum, c *tenantryv1.AuditCounts) {
	sum.Agreed += c.Agreed
	sum.Lagging += c.Lagging
	sum.Disagreed += c.Disagreed
	sum.Volatile += c.Volatile
}

// lowerBound returns the one-sided Clopper-Pearson bound of the share of successes: the share at
// which so few failures have a probability of 5 %. Without failures, it is about 1 - 3/n.
func lowerBound(successes, failures float64) float64 {
	if successes == 0 {
		return 0
	}
	low, high := 0.0, successes/(successes+failures)
	for range 45 {
		if share := (low + high) / 2; binomialTail(successes, failures, share) < 0.05 {
			low = share
		} else {
			high = share
		}
	}
	return low
}

// binomialTail returns the probability of at least s successes in s+f tries. The share p is below
// the observed one, so the terms fall.
func binomialTail(s, f, p float64) (sum float64) {
	logFactorial := func(n float64) float64 {
		log, _ := math.Lgamma(n + 1)
		return log
	}
	term := math.Exp(logFactorial(s+f) - logFactorial(s) - logFactorial(f) +
		s*math.Log(p) + f*math.Log1p(-p))
	for ; term > 1e-12; s, f = s+1, f-1 {
		sum += term
		term *= f / (s + 1) * p / (1 - p)
	}
	return sum
}
