package overload

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// TestNodeRecoversUnderLoad is the short form of "make overload". It needs no CPU quota, because
// its node has one thread and a slow key. A handshake then costs as much as dozens of decisions.
//
// The load takes a small part of a core on open connections, and several cores on new ones. A pause
// makes all callers give up and connect again. A node that shakes hands in order of arrival never
// catches up.
func TestNodeRecoversUnderLoad(t *testing.T) {
	logging.Disable() // go-redis writes each failed dial to stderr
	bed := startSlowNode(t)
	for _, way := range []Way{HTTP1(), Plain(), Redis()} {
		if !t.Run(way.Name, func(t *testing.T) { recoverFromPause(t, bed, way) }) {
			return
		}
	}
}

// recoverFromPause keeps the load up until a second's worth of requests in a row is served.
func recoverFromPause(t *testing.T, bed *Bed, way Way) {
	const rate, timeout, pause = 400, time.Second, 2 * time.Second
	pool := bed.NewPool(way, timeout)
	defer pool.Close()
	pid := bed.Nodes()[0].PID()
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer time.AfterFunc(pause, func() { _ = syscall.Kill(pid, syscall.SIGCONT) }).Stop()

	ctx, recovered := context.WithCancel(t.Context())
	defer recovered()
	var inARow atomic.Int64
	begin := time.Now()
	result := offer(ctx, []Phase{{rate, time.Minute}}, timeout, func(ctx context.Context) error {
		err := pool.decide(ctx)
		if err != nil {
			inARow.Store(0)
		} else if inARow.Add(1) == rate {
			recovered()
		}
		return err
	})
	if ctx.Err() == nil {
		var seconds strings.Builder
		result.Print(&seconds)
		t.Fatalf("the node has not recovered. The requests of each second:\n%s", &seconds)
	}
	t.Logf("recovered %v after the pause", time.Since(begin)-pause)
}

func startSlowNode(t *testing.T) *Bed {
	t.Helper()
	dir := t.TempDir()
	certificate, file := writeSlowCertificate(t, dir)
	const withRace = false // the rate of the test is for a node at full speed
	binary, err := nodetest.Build(dir, withRace)
	if err != nil {
		t.Fatal(err)
	}
	bed, err := Start(t.Context(), Config{Tenants: 2, Items: 2, Config: testbed.Config{
		Binary: binary, Dir: dir, Nodes: 1, Direct: true,
		Redis: testbed.Standalone, RedisServer: "redis-server",
		Heartbeat: time.Second, ProofTTL: 3 * time.Second, Bound: 4 * time.Second,
		MaxLag:      testbed.DefaultMaxLag,
		Environment: []string{"GOMAXPROCS=1", "TENANTRY_TLS_CERT=" + file, "TENANTRY_TLS_KEY=" + file},
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(bed.Close)
	bed.ClientTLS().RootCAs.AddCert(certificate) // all callers share the pool
	if err := bed.Warm(t.Context()); err != nil {
		t.Fatal(err)
	}
	return bed
}

// writeSlowCertificate writes a certificate with its key. With RSA, only the server is slow.
func writeSlowCertificate(t *testing.T, dir string) (_ *x509.Certificate, file string) {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 4096)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: time.Now().Add(nodetest.CertificateTTL),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	keyBlock := &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}
	text = append(text, pem.EncodeToMemory(keyBlock)...)
	file = filepath.Join(dir, "slow.pem")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return certificate, file
}
