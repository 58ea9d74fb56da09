package hosttest

import (
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/check"
)

// Check returns the findings about a query and its tables.
func (h *Host) Check(query, tables string) ([]postgres.Finding, error) {
	h.Helper()
	return check.Run(h.Context(), h.DB, Kind(h.T, query, tables, ""))
}

// ScanFindings returns the findings about scans. A note begins with "note: ".
func (h *Host) ScanFindings(query, tables string) string {
	h.Helper()
	found, err := h.Check(query, tables)
	Must(h.T, err)
	var all []string
	for _, f := range found {
		switch {
		case !f.IsNote:
			all = append(all, f.Text)
		case strings.Contains(f.Text, "scans all"):
			all = append(all, "note: "+f.Text)
		}
	}
	return strings.Join(all, "\n")
}

// AboutTimes returns the findings of a check that concern times.
func (h *Host) AboutTimes(set *kinds.Set) string {
	h.Helper()
	found, err := check.Run(h.Context(), h.DB, set)
	Must(h.T, err)
	var texts []string
	for _, f := range found {
		if strings.Contains(f.Text, "fails") {
			h.Error(f.Text)
		}
		if (strings.Contains(f.Text, " times") && !f.IsNote) || strings.Contains(f.Text, "out of date") {
			texts = append(texts, f.Text)
		}
	}
	return strings.Join(texts, "\n")
}
