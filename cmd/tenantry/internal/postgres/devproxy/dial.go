package devproxy

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
)

// dial connects to the server as the node does, but without a login. It tries the hosts of the URL
// in their order, each with and without TLS as sslmode says.
func (p *Proxy) dial(ctx context.Context) (net.Conn, error) {
	cfg, err := p.database.Parse()
	if err != nil {
		return nil, err
	}
	for _, host := range postgres.Attempts(cfg) {
		var conn net.Conn
		conn, err = dialHost(ctx, &cfg.Config, host)
		if err == nil {
			return conn, nil
		}
	}
	return nil, err
}

func dialHost(ctx context.Context, cfg *pgconn.Config,
	host *pgconn.FallbackConfig) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, greetingTimeout)
	defer cancel()
	network, address := pgconn.NetworkAddress(host.Host, host.Port)
	conn, err := cfg.DialFunc(ctx, network, address)
	if err != nil || host.TLSConfig == nil {
		return conn, err
	}

	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	encrypted, err := startTLS(ctx, conn, host.TLSConfig)
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return encrypted, nil
}

func startTLS(ctx context.Context, conn net.Conn, cfg *tls.Config) (net.Conn, error) {
	if _, err := conn.Write(encode(nil, &pgproto3.SSLRequest{})); err != nil {
		return nil, err
	}
	var answer [1]byte
	if _, err := io.ReadFull(conn, answer[:]); err != nil {
		return nil, err
	}
	if answer[0] != 'S' {
		return nil, errors.New("the server refuses TLS")
	}
	encrypted := tls.Client(conn, cfg)
	return encrypted, encrypted.HandshakeContext(ctx)
}
