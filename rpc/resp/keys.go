package resp

import (
	"strings"

	"github.com/tenantry/tenantry/rpc/internal/request"
)

const (
	// maxKeys is the largest number of keys in a command.
	maxKeys = 1000
	// maxKeyBytes is more than the length of the longest valid key.
	maxKeyBytes = 650
)

var (
	errKey  = request.InvalidField("key", "write TENANT:KIND:KEY, such as 123:role:sales-manager")
	errKeys = request.InvalidField("keys", "more than 1000")
)

// entry returns the entry that a client's key names.
func (s *Services) entry(name []byte) (request.Key, error) {
	k, err := parseKey(name)
	return s.Requests.Names.Key(k), err
}

// parseQuery parses a command that is a query.
func (s *Services) parseQuery(cmd *command, q *query, args [][]byte) error {
	err := cmd.parse(q, args)
	q.key = s.Requests.Names.Key(q.key)
	return err
}

// parseKey parses TENANT:KIND:KEY.
func parseKey(name []byte) (k request.Key, err error) {
	tenant, rest, _ := strings.Cut(string(name), ":")
	var ok bool
	if k.Kind, k.Key, ok = strings.Cut(rest, ":"); !ok {
		return k, errKey
	}
	k.Tenant = parseTenant(tenant)
	return k, k.Validate("key")
}

// parseTenant returns the tenant of a key or a prefix. It may stand in braces.
func parseTenant(tenant string) string {
	if inner, ok := strings.CutPrefix(tenant, "{"); ok {
		if inner, ok := strings.CutSuffix(inner, "}"); ok {
			return inner
		}
	}
	return tenant
}
