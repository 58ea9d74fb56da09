// Package auditreport explains the results of AuditService to people, and converts them for
// programs. It has no state.
package auditreport
