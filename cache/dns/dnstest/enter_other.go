//go:build !linux

package dnstest

import "testing"

func enter(t *testing.T, _ string) bool {
	t.Helper()
	t.Skip("only Linux has mount namespaces") //nolint:forbidigo // nothing can be installed
	return false
}
