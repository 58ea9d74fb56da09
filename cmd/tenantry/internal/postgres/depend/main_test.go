package depend_test

import (
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

func TestMain(m *testing.M) { postgrestest.Share(m).Run() }
