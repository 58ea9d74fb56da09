package codec

import (
	"errors"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// JSON is a [connect.Codec] for servers like Connect's own, but it bounds the fields of a request.
// Its value is its name.
type JSON string

// Name replaces Connect's own codec of this name.
func (c JSON) Name() string { return string(c) }

// Marshal returns the encoding of a message.
func (c JSON) Marshal(message any) ([]byte, error) { return c.MarshalAppend(nil, message) }

// MarshalAppend appends the encoding of a message to b.
func (JSON) MarshalAppend(b []byte, message any) ([]byte, error) {
	m, ok := message.(proto.Message)
	if !ok {
		return nil, errNotProto(message)
	}
	return protojson.MarshalOptions{}.MarshalAppend(b, m)
}

// Unmarshal decodes data into an empty message. It ignores unknown fields.
func (JSON) Unmarshal(data []byte, message any) error {
	m, ok := message.(proto.Message)
	switch {
	case !ok:
		return errNotProto(message)
	case len(data) == 0:
		return errors.New("the message is empty; send a JSON object")
	case len(data) > maxFields && countCommas(data) >= maxFields:
		return errManyFields
	}
	return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, m)
}

// countCommas counts the commas outside of strings.
func countCommas(data []byte) (n int) {
	quoted := false
	for i := 0; i < len(data); i++ {
		switch c := data[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case c == ',' && !quoted:
			n++
		}
	}
	return n
}
