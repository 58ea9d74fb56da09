package acceptance

import (
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

func TestMain(m *testing.M) { nodetest.Main(postgrestest.Share(m)) }
