package acceptance

import (
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(postgrestest.Share(m)) }
