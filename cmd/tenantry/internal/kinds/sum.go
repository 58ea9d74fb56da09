package kinds

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/tenantry/tenantry/subscriber/rawjson"
)

// This file adds up the rows of one item. One role of a user, or one permission of a plan, is
// enough for a yes. So if all else is equal, the union says yes only where one of the rows does.

// summed returns the member in which the rows of an item may differ, or "".
func (k *Kind) summed() string {
	switch k.spec.Name {
	case "user-status":
		return "roles"
	case "plan":
		return "permissions"
	}
	return ""
}

// split returns the list of a value that adds up, and the value without its elements. A value
// without such a list stays whole, so it fits no other.
func (k *Kind) split(value []byte) (list, rest []byte) {
	name := k.summed()
	list, _ = lookup(value, []string{name})
	switch {
	case name == "roles" && string(list) == "null": // decisions take it for no roles
		list = nil
	case name == "" || !bytes.HasPrefix(list, []byte("[")):
		return nil, value
	}
	return list, withList(value, name, nil)
}

// sum implements [origin.Kind.Sum]. It sorts the elements, because rows come in any order.
func (k *Kind) sum(values []string) (sum []byte, ok bool) {
	_, common := k.split([]byte(values[0]))
	var all [][]byte
	for _, value := range values {
		list, rest := k.split([]byte(value))
		if !bytes.Equal(rest, common) {
			return nil, false
		}
		all = slices.AppendSeq(all, rawjson.Elements(list))
	}
	slices.SortFunc(all, bytes.Compare)
	return withList(common, k.summed(), slices.CompactFunc(all, bytes.Equal)), true
}

// withList returns a copy of an object, in which a member is a list of these elements.
func withList(object []byte, name string, list [][]byte) []byte {
	comma := []byte(",")
	var all [][]byte
	for quoted, value := range rawjson.Members(object) {
		if rawjson.NameEquals(quoted, name) {
			value = fmt.Appendf(nil, "[%s]", bytes.Join(list, comma))
		}
		all = append(all, fmt.Appendf(nil, "%s:%s", quoted, value))
	}
	return fmt.Appendf(nil, "{%s}", bytes.Join(all, comma))
}

// ItemRows finds out whether the rows of one item give it a value, without keeping them.
type ItemRows struct {
	values variety
	rests  variety // the versions, and the values without what adds up
}

// Add adds a row. An unusable row differs from each usable one.
func (r *ItemRows) Add(k *Kind, tenant, key string, doc []byte) {
	_, value, version, versioned, err := reading{k, subject{tenant, key}}.Map(doc)
	if err != nil || checkKey(key) != nil {
		value = nil
	}
	_, rest := k.split(value)
	r.values.add(value)
	r.rests.add(fmt.Appendf(nil, "%t %d %s", versioned, version, rest))
}

// AreAmbiguous reports whether the rows differ, and do not add up.
func (r *ItemRows) AreAmbiguous() bool { return r.values.differs && r.rests.differs }

// variety finds out whether some texts differ.
type variety struct {
	last    uint64 // a hash, or 0 before the first text
	differs bool
}

func (v *variety) add(text []byte) {
	hash := xxhash.Sum64(text)
	if v.last != 0 && v.last != hash {
		v.differs = true
	}
	v.last = hash
}
