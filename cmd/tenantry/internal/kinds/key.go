package kinds

import (
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/tenantry/tenantry/subscriber"
)

// maxKey is the maximum length of a key in bytes.
const maxKey = 512

// invalidKeyError is the reason why a text is not a valid key.
type invalidKeyError string

func (e invalidKeyError) Error() string { return string(e) }

// checkKey accepts 1 to 512 bytes of UTF-8 without control characters. It rejects "." and "..",
// which URL paths would drop.
func checkKey(key string) error {
	switch {
	case key == "":
		return invalidKeyError("the key is empty")
	case len(key) > maxKey:
		return invalidKeyError(fmt.Sprintf("the key has %d bytes; the maximum is %d", len(key), maxKey))
	case !utf8.ValidString(key):
		return invalidKeyError("the key is not UTF-8")
	case key == "." || key == "..":
		return invalidKeyError("the key is a dot segment")
	}
	for _, c := range key {
		if c < 0x20 || c >= 0x7f && c < 0xa0 {
			return invalidKeyError(fmt.Sprintf("the key has a control character (%U)", c))
		}
	}
	return nil
}

// rejectKey returns the refusal of an event without a valid key.
func rejectKey(kind *kindSpec, err error) *subscriber.RefusedError {
	reason := "no_key"
	switch {
	case errors.Is(err, errNotString), errors.Is(err, errNotObject):
		reason = "wrong_type"
	case errors.Is(err, errNotText), errors.As(err, new(invalidKeyError)):
		reason = "bad_key"
	}
	return &subscriber.RefusedError{
		Reason: reason, Detail: fmt.Sprintf("key of kind %s, %s: %v", kind.Name, kind.Event.Key, err),
	}
}
