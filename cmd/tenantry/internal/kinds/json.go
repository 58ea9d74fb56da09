package kinds

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/tenantry/tenantry/subscriber/rawjson"
)

// errMissing reports a missing member on the path of an expression.
var errMissing = errors.New("the field is missing")

// errNotObject reports a value without members on the path of an expression.
var errNotObject = errors.New("the field's parent is not an object")

// errNoMembers is errNotObject for a null or an empty list.
var errNoMembers = fmt.Errorf("%w, but empty", errNotObject)

// lookup returns the text of the member at a path.
func lookup(raw []byte, path []string) ([]byte, error) {
	raw = bytes.TrimLeft(raw, " \t\r\n")
	for _, name := range path {
		switch {
		case len(raw) > 0 && raw[0] == '{':
		case string(raw) == "null",
			len(raw) > 0 && raw[0] == '[' && bytes.HasPrefix(raw[rawjson.SkipSpace(raw, 1):], []byte("]")):
			return nil, errNoMembers
		default:
			return nil, errNotObject
		}
		if raw = rawjson.Member(raw, name); raw == nil {
			return nil, errMissing
		}
	}
	return raw, nil
}
