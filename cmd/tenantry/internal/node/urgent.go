package node

import (
	"bytes"
	"slices"
	"strings"

	"golang.org/x/net/http2/hpack"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/peers"
)

// urgentMarks are in the first bytes of the connections of other nodes, and of probes in plaintext.
var urgentMarks = [][]byte{
	[]byte(config.NodeName), // in a TLS handshake
	[]byte(peers.SecretHeader),
	hpack.AppendHuffmanString(nil, strings.ToLower(peers.SecretHeader)),
	[]byte(" /readyz"), []byte(" /healthz"),
}

// isUrgent reports whether a new connection gets in while the node lacks CPU time. A caller that
// forges a mark gains only a handshake. Its requests wait like all others.
func isUrgent(first []byte) bool {
	return slices.ContainsFunc(urgentMarks, func(mark []byte) bool {
		return bytes.Contains(first, mark)
	})
}
