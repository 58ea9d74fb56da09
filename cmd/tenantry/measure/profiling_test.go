package measure

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

func profileFolder() string { return os.Getenv("PROFILES") }

// profileNodes starts a CPU profile of each node. The files are PREFIX-NODE.pprof, and are complete
// when wait returns.
func profileNodes(b *testing.B, nodes nodetest.Cluster, prefix string,
	period time.Duration) (wait func()) {
	var profiles sync.WaitGroup
	if err := os.MkdirAll(filepath.Dir(prefix), 0o750); err != nil {
		b.Error(err)
		return profiles.Wait
	}
	for _, n := range nodes {
		profiles.Go(func() {
			seconds := min(period.Seconds(), 30) // fetch has a timeout
			page, err := nodetest.Fetch(fmt.Sprint(n.Admin, "/debug/pprof/profile?seconds=", seconds))
			if err == nil {
				err = os.WriteFile(prefix+"-"+n.Name+".pprof", []byte(page), 0o600)
			}
			if err != nil {
				b.Error(err)
			}
		})
	}
	return profiles.Wait
}
