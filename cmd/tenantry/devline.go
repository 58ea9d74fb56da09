package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc"
)

// appendDevLine appends a decision for a person to read:
//
//	10:00:00  yes    ann in acme: docs.write  (role editor; cost 2.5)
func appendDevLine(line []byte, r *rpc.DecisionRecord) []byte {
	var details []string
	add := func(name, value string) {
		if value != "" {
			details = append(details, name+" "+value)
		}
	}
	if fault, ok := errors.AsType[*cache.FaultError](r.Err); ok { // callers get only its reason
		details = append(details, fault.Err.Error())
	} else {
		details = append(details, r.Reasons...)
	}
	add("role", r.Role)
	add("roles", strings.Join(r.Roles, ", "))
	add("quantity", r.Quantity)
	if r.Cost != "0" {
		add("cost", r.Cost)
	}
	add("route", r.Route)
	add(r.Method, r.Path)
	if r.Unenforced {
		details = append(details, "not enforced")
	}

	const maxName, maxDetails = 128, 1024
	return fmt.Appendf(line, "%s  %-5s  %s in %s: %s  (%s)", r.Time.Format(time.TimeOnly), r.Outcome,
		escaped(r.User, maxName), escaped(r.Tenant, maxName), escaped(r.Operation, maxName),
		escaped(strings.Join(details, "; "), maxDetails))
}

// escaped shortens a text of a user, and keeps it from ending a line or controlling a terminal.
func escaped(text string, limit int) string {
	if text == "" {
		return "-"
	}
	var b strings.Builder
	for _, c := range text {
		switch {
		case b.Len() >= limit:
			return b.String() + "…"
		case strconv.IsPrint(c):
			b.WriteRune(c)
		default:
			b.WriteString(strings.Trim(strconv.QuoteRune(c), "'"))
		}
	}
	return b.String()
}
