package rest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"unicode/utf8"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/rpc/internal/nearmiss"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// maxBodyBytes has room for the most operations with the longest names.
const maxBodyBytes = 256 << 10

var errBody = request.InvalidField("body",
	`write JSON of at most 256 KiB, such as {"userId":"u1","operations":["a","b"]}`)

// ReadBody returns a body of at most maxBytes. It fails with the error of a limit of the server, or
// else with invalid.
func ReadBody(body io.Reader, maxBytes int, invalid error) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(body, int64(maxBytes)+1))
	if _, isLimit := errors.AsType[*connect.Error](err); isLimit {
		return nil, err
	}
	if err != nil || len(data) > maxBytes {
		return nil, invalid
	}
	return data, nil
}

// readOperations returns the operations in the body of a request for many decisions. It adds the
// other members to the parameters, and ignores unknown ones as far as package [nearmiss] allows.
func readOperations(body io.Reader, parameters url.Values) (operations []string, err error) {
	data, err := ReadBody(body, maxBodyBytes, errBody)
	if err != nil {
		return nil, err
	}
	var members map[string]json.RawMessage
	if !utf8.Valid(data) || json.Unmarshal(data, &members) != nil {
		return nil, errBody
	}
	if json.Unmarshal(members["operations"], &operations) != nil {
		return nil, request.InvalidField("operations", "write a list of strings")
	}
	delete(members, "operations")
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if err := addMember(parameters, name, members[name]); err != nil {
			return nil, err
		}
	}
	return operations, nil
}

// addMember adds a string, a number, or a boolean to the parameters. A number keeps its digits.
func addMember(parameters url.Values, name string, value json.RawMessage) error {
	known := []string{
		paramUser, paramSkipCredits, paramQuantity, paramMaxAge, paramCurrent, paramAcceptStale,
	}
	if !slices.Contains(known, name) {
		// Without a user, the request fails anyway.
		for _, right := range known[1:] {
			if nearmiss.MayMean(name, right) {
				return request.InvalidField("body",
					fmt.Sprintf("unknown field %.40q may mean %s; write that name", name, right))
			}
		}
		return nil
	}
	text := string(value)
	switch {
	case parameters.Has(name):
		return request.InvalidField(name, "given in both the query and the body")
	case value[0] == '"':
		_ = json.Unmarshal(value, &text) // it is a valid string
	case value[0] == '{', value[0] == '[', value[0] == 'n':
		return request.InvalidField(name, "is null, a list, or an object; write a plain value")
	}
	parameters.Set(name, text)
	return nil
}
