package node

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

func TestMemoryNotes(t *testing.T) {
	l := &config.Limits{ActiveTenants: 100_000}
	if notes := memoryNotes(l, 1600); notes != nil {
		t.Errorf("the defaults have the notes %v", notes)
	}
	l.NodeBytes = 32 << 20
	if notes := memoryNotes(l, 1600); len(notes) != 1 || !strings.Contains(notes[0], "about 10485 ") {
		t.Errorf("got %v", notes)
	}
}
