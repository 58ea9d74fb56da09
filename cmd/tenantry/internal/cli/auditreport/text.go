package auditreport

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"text/tabwriter"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// Write writes a report as text: the share that agreed, the nodes, and the offenders by kind.
func Write(out io.Writer, r *tenantryv1.AuditReport) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "%s\n\nNODE\tSAMPLES\tAGREED\tLAGGING\tDISAGREED\n", summary(r.GetTotal()))
	for _, n := range r.GetNodes() {
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d%s\n", n.Name, n.Samples, n.Agreed, n.Lagging, n.Disagreed,
			note(n))
	}
	for _, k := range r.GetKinds() {
		if k.Disagreed > 0 {
			writeOffenders(w, k, r.GetDisagreements())
		}
		if k.Volatile > 0 {
			fmt.Fprintf(w, "\n%s: documents differ at each read, which does not count. "+
				"Leave out the changing field with document.value.\n", k.Name)
		}
	}
	if r.GetTotal().GetDisagreed() > 0 {
		fmt.Fprintln(w, "\nThe nodes heal what they find. Make the writer of these items publish "+
			"events;\nsee \"An answer was wrong\" in the runbook.")
	}
	return w.Flush()
}

func summary(c *tenantryv1.AuditCounts) string {
	decided := c.GetAgreed() + c.GetDisagreed()
	if decided == 0 {
		return "No results yet. Nodes compare only fresh answers that they have in memory."
	}
	return fmt.Sprintf("%d of %d fresh answers agreed with the origin: %s\n"+
		"With 95 %% confidence, at least %s agree (%.1f nines).", c.Agreed, decided,
		percent(float64(c.Agreed)/float64(decided)), percent(c.Bound95), math.Floor(c.Nines*10)/10)
}

// percent rounds down, and shows two digits of the distance to 100 %.
func percent(share float64) string {
	if share == 1 {
		return "100 %"
	}
	digits := max(1, int(-math.Log10(1-share)))
	scale := math.Pow10(digits)
	return fmt.Sprintf("%.*f %%", digits, math.Floor(share*100*scale+1e-9)/scale)
}

func note(n *tenantryv1.AuditCounts) string {
	switch {
	case n.Error != "":
		return "  (" + n.Error + ")"
	case n.Off:
		return "  (off: telemetry.audit_per_second is 0)"
	}
	return ""
}

// maxOffenders limits the rows of one kind.
const maxOffenders = 10

func writeOffenders(w io.Writer, k *tenantryv1.AuditCounts, all []*tenantryv1.Disagreement) {
	fmt.Fprintf(w, "\n%s: %d of %d disagreed\n", k.Name, k.Disagreed, k.Samples)
	own := slices.DeleteFunc(slices.Clone(all),
		func(d *tenantryv1.Disagreement) bool { return d.Kind != k.Name })
	if len(own) > 0 {
		fmt.Fprintln(w, "  TENANT\tKEY\tSERVED\tORIGIN\tNODE\tAGO\tLIKELY CAUSE")
	}
	for _, d := range own[:min(len(own), maxOffenders)] {
		fmt.Fprintf(w, "  %s\t%s\t%s\t%s\t%s\t%v\t%s\n", d.Tenant, d.Key,
			side(d.ServedVersion, d.ServedAbsent), side(d.OriginVersion, d.OriginAbsent), d.Node,
			d.Age.AsDuration().Round(time.Second), d.Cause)
	}
	if more := len(own) - maxOffenders; more > 0 {
		fmt.Fprintf(w, "  -o json shows %d more\n", more)
	}
}

func side(version *uint64, absent bool) string {
	switch {
	case absent:
		return "absent"
	case version == nil:
		return "no version"
	}
	return "version " + strconv.FormatUint(*version, 10)
}

// Progress describes the state of a full audit in one line.
func Progress(m *tenantryv1.AuditTenantResponse) string {
	text := fmt.Sprintf("compared %d of %d entries", m.GetDone(), m.GetTotal())
	if m.GetWaiting() > 0 {
		text += fmt.Sprintf("; waiting for late events for %d", m.GetWaiting())
	}
	return text
}

// Incomplete returns an error if a node has failed, or if no node has an auditor.
func Incomplete(r *tenantryv1.AuditReport) error {
	anyResult := slices.ContainsFunc(r.GetNodes(),
		func(n *tenantryv1.AuditCounts) bool { return n.Error == "" })
	for _, n := range r.GetNodes() {
		if n.Error != "" && (!n.Off || !anyResult) {
			return fmt.Errorf("the audit is incomplete on %s: %s", n.Name, n.Error)
		}
	}
	return nil
}
