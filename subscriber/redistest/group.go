package redistest

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// Options describe a [Cluster] or [Sentinels].
type Options struct {
	// Masters is the number of masters of a cluster. Default: 3.
	Masters int
	// Replicas is the number of replicas of each master.
	Replicas int
	// FailAfter is the time until a silent server counts as failed. The default of a minute lets no
	// server fail on a busy machine.
	FailAfter time.Duration
	// TLS encrypts all connections. Clients need no certificate.
	TLS bool
	// Users and SentinelUsers are ACL rules of servers and of sentinels, such as
	// "app on >secret &crm:* +subscribe". With any of them, the default user needs a password.
	Users, SentinelUsers []string
}

// Group is the common part of [Cluster] and [Sentinels].
type Group struct {
	// Servers has the initial masters, and then the replicas. With m masters, server i begins as a
	// replica of server i % m.
	Servers []*Server
	// TLS trusts all servers, and CAFile is the path of their certificate. Both need Options.TLS.
	TLS    *tls.Config
	CAFile string
	// Password is the password of the default user, or empty. That user has all rights.
	Password string

	t       testing.TB
	keyFile string
}

func newGroup(t testing.TB, o *Options) Group {
	t.Helper()
	o.Masters, o.FailAfter = cmp.Or(o.Masters, 3), cmp.Or(o.FailAfter, time.Minute)
	g := Group{t: t}
	if len(o.Users)+len(o.SentinelUsers) > 0 {
		g.Password = rand.Text()
	}
	if o.TLS {
		g.createCertificate()
	}
	return g
}

func (g *Group) createCertificate() {
	public, private, err := ed25519.GenerateKey(nil)
	g.must(err)
	template := &x509.Certificate{
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: []string{"localhost"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true,
	}
	template.Subject.CommonName = "redistest"
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	g.must(err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	g.must(err)
	cert = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
	key = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
	dir := g.t.TempDir()
	g.CAFile, g.keyFile = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	g.must(os.WriteFile(g.CAFile, cert, 0o600))
	g.must(os.WriteFile(g.keyFile, key, 0o600))
	g.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
	g.TLS.RootCAs.AppendCertsFromPEM(cert)
}

// start starts a process with a configuration file, in which Redis notes changes of its role.
func (g *Group) start(config string, users []string, args ...string) *Server {
	g.t.Helper()
	dir := g.t.TempDir() // first, so that the server stops before its removal
	s := newServer(g.t, &redis.Options{Password: g.Password, TLSConfig: g.TLS})
	text := fmt.Appendf(nil, "bind 127.0.0.1\nport %s\nrequirepass %q\n", s.port, g.Password)
	if g.TLS != nil {
		text = fmt.Appendf(text, `port 0
tls-port %s
tls-key-file %q
tls-cert-file %q
tls-ca-cert-file %[3]q
tls-auth-clients no
tls-replication yes
tls-cluster yes
`, s.port, g.keyFile, g.CAFile)
	}
	for _, user := range users {
		text = fmt.Appendf(text, "user %s\n", user)
	}
	file := filepath.Join(dir, "redis.conf")
	g.must(os.WriteFile(file, append(text, config...), 0o600))
	s.dir, s.args = dir, append([]string{file}, args...)
	s.Restart()
	return s
}

// addServer starts a server that can be a master or a replica.
func (g *Group) addServer(config string, users []string) {
	g.t.Helper()
	const common = "save \"\"\nrepl-diskless-sync-delay 0\nrepl-ping-replica-period 1\nmasterauth %q\n"
	g.Servers = append(g.Servers, g.start(fmt.Sprintf(common, g.Password)+config, users))
}

func (g *Group) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// eventually repeats a step until it succeeds. It returns the last error after startTimeout.
func eventually(ctx context.Context, step func() error) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		err := step()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}

// follows returns an error unless the server is a master, or a replica with its master's data.
func follows(ctx context.Context, server *redis.Client) (master bool, err error) {
	info := server.InfoMap(ctx, "replication")
	if info.Item("Replication", "master_link_status") == "down" {
		return false, fmt.Errorf("%s does not follow its master", server.Options().Addr)
	}
	return info.Item("Replication", "role") == "master", info.Err()
}

func addrs(servers []*Server) (all []string) {
	for _, s := range servers {
		all = append(all, s.Addr())
	}
	return all
}

func clients(servers []*Server) (all []*redis.Client) {
	for _, s := range servers {
		all = append(all, s.client)
	}
	return all
}
