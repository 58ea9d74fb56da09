package node

import (
	"bytes"
	"slices"
	"strings"

	"golang.org/x/net/http2/hpack"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/peers"
)

// urgency returns the test of whether a new connection gets in while the node lacks CPU time. It
// knows other nodes, and probes in plaintext, by their first bytes. A caller that forges those
// gains only a handshake, because its requests wait like all others.
func urgency() func(first []byte) bool {
	marks := [][]byte{
		[]byte(config.NodeName), // in a TLS handshake
		[]byte(peers.SecretHeader),
		hpack.AppendHuffmanString(nil, strings.ToLower(peers.SecretHeader)),
		[]byte(" /readyz"), []byte(" /healthz"),
	}
	return func(first []byte) bool {
		return slices.ContainsFunc(marks, func(mark []byte) bool { return bytes.Contains(first, mark) })
	}
}
