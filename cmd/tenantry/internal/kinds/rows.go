package kinds

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/rawjson"
)

// This file reads events that a database's log of changed rows produces.

// hasPlaceholder reports whether JSON has the text that Debezium sends for a large column that did
// not change. Its form depends on the type of the column.
func hasPlaceholder(text []byte) bool {
	for _, form := range [...]string{
		"__debezium_unavailable_value",
		"X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ",                   // bytes in base64
		"5f5f646562657a69756d5f756e617661696c61626c655f76616c7565", // bytes in hex
		"95,95,100,101,98,101,122,105,117,109,95,117,110",          // arrays of numbers
		"b68a35a7-17ad-35b3-af2a-ae46edb4545a",                     // arrays of UUIDs
	} {
		if bytes.Contains(text, []byte(form)) {
			return true
		}
	}
	return false
}

// usesPlaceholder reports whether the value of an event has a placeholder, or was computed from
// one. Columns that the kind does not read do not count.
func (k *Kind) usesPlaceholder(m *input, value []byte) bool {
	return hasPlaceholder(value) || hasPlaceholder(m.raw) &&
		slices.ContainsFunc(k.event.members, func(name string) bool {
			text, _ := m.lookup([]string{dataMember, name})
			return hasPlaceholder(text)
		})
}

// removePrevious adds a removal for each change whose item had another key before. Previous data
// without a key is normal: databases leave out columns that did not change.
func (s *Set) removePrevious(e *subscriber.Event,
	changes []subscriber.Change) ([]subscriber.Change, error) {
	data, err := s.previous.find(newMessage(e.Raw))
	if err != nil {
		return nil, s.previous.refuse(err)
	}
	if len(data) == 0 {
		return changes, nil
	}
	if data[0] == '"' { // encoded twice
		text, _ := rawjson.Unquote(data)
		if data = bytes.TrimSpace([]byte(text)); !json.Valid(data) {
			return changes, nil
		}
	}
	before := newMessage(e.Raw)
	before.data, before.tenant = data, e.Tenant
	for _, c := range changes {
		k := s.Kind(c.Kind)
		key, err := k.eventKey(e.Tenant, before)
		if err != nil || key == c.Key {
			continue
		}
		rounding, err := k.keyRounding(key, before)
		if err != nil {
			return nil, rejectKey(&k.spec, err)
		}
		changes = append(changes, subscriber.Change{
			Kind: c.Kind, Key: key, Effect: subscriber.Remove, Rounding: rounding,
		})
	}
	return changes, nil
}
