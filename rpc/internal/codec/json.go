package codec

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tenantry/tenantry/rpc/internal/nearmiss"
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

// Unmarshal decodes data into an empty message. It ignores unknown fields, as far as package
// [nearmiss] allows.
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
	if protojson.Unmarshal(data, m) == nil {
		return nil
	}
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(data, m); err != nil {
		return err
	}
	return checkUnknown(data, m.ProtoReflect())
}

// checkUnknown refuses an unknown member of a JSON object if it may stand for a field that the
// decoded message lacks. It also checks the items of a batch.
func checkUnknown(data []byte, m protoreflect.Message) error {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(data, &members); err != nil {
		return err
	}
	fields := m.Descriptor().Fields()
	for _, name := range slices.Sorted(maps.Keys(members)) {
		field := cmp.Or(fields.ByJSONName(name), fields.ByTextName(name))
		if field == nil {
			if meant := meantField(name, m); meant != "" {
				return fmt.Errorf("unknown field %.40q may mean %s; write that name", name, meant)
			}
			continue
		}
		if !field.IsList() || field.Message() == nil {
			continue
		}
		var items []json.RawMessage
		if err := json.Unmarshal(members[name], &items); err != nil {
			return err
		}
		decoded := m.Get(field).List()
		for i := range min(len(items), decoded.Len()) {
			if err := checkUnknown(items[i], decoded.Get(i).Message()); err != nil {
				return err
			}
		}
	}
	return nil
}

// meantField returns the unset field that a name may stand for, or "". It knows only the fields
// whose absence makes a question easier.
func meantField(name string, m protoreflect.Message) string {
	for _, meant := range []protoreflect.Name{
		"user_id", "quantity", "max_age", "min_version", "after", "current",
	} {
		field := m.Descriptor().Fields().ByName(meant)
		if field == nil || m.Has(field) {
			continue
		}
		if nearmiss.MayMean(name, field.JSONName()) {
			return field.JSONName()
		}
	}
	return ""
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
