package postgres_test

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

// A process reads the system's authorities only once, so another one connects.
func TestVerifyCAWithoutARootChecksTheHost(t *testing.T) {
	t.Parallel()
	if url := os.Getenv("VERIFY_CA_URL"); url != "" {
		err := hosttest.OpenWith(t, hosttest.Settings(url)).Ping(t.Context())
		wantError(t, err, "certificate is valid for other.invalid")
		return
	}
	server, public := postgrestest.New(t), tlstest.NewAuthority(t.TempDir())
	hosttest.ServeTLS(t, server, public.Issue("other.invalid"))
	const url = "postgres://postgres@localhost:%d/postgres?sslmode=verify-ca"
	node := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$")
	node.Env = append(os.Environ(), "SSL_CERT_FILE="+public.File,
		"VERIFY_CA_URL="+fmt.Sprintf(url, server.Port))
	if out, err := node.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
