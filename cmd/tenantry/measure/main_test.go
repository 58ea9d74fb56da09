package measure

import (
	"os"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

func TestMain(m *testing.M) {
	if name := os.Getenv(yardstickVar); name != "" {
		panic(serveYardstick(name))
	}
	nodetest.Main(m)
}
