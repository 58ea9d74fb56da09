package gateway

import (
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// This file decodes the requests of AuthZEN. It uses maps, because encoding/json would fill the
// field id of a struct from the unknown member "ID".

// evaluation has the members of a request that a decision uses.
type evaluation struct {
	subject, action, resourceType, resource string
	current                                 bool

	malformed error
}

// batch is a decoded request.
type batch struct {
	items []evaluation
	// isSingle is set if the request has no items, and is itself the only one.
	isSingle bool
	semantic string
}

// The semantics of a batch.
const (
	executeAll          = "execute_all"
	denyOnFirstDeny     = "deny_on_first_deny"
	permitOnFirstPermit = "permit_on_first_permit"
)

// endsAt reports whether a decision is the last one to return.
func (b *batch) endsAt(allowed bool) bool {
	if allowed {
		return b.semantic == permitOnFirstPermit
	}
	return b.semantic == denyOnFirstDeny
}

// object is a JSON object. A member that is null counts as missing.
type object map[string]any

// parseBatch decodes a request. Without mayHaveItems, "evaluations" is an unknown member.
func parseBatch(body []byte, mayHaveItems bool) (b batch, err error) {
	var top object
	if !utf8.Valid(body) || json.Unmarshal(body, &top) != nil || top == nil {
		return b, request.InvalidField("body", "is not a JSON object")
	}
	var items []any
	if mayHaveItems {
		if items, b.semantic, err = top.batchMembers(); err != nil {
			return b, err
		}
	}
	if len(items) == 0 {
		e, err := parseEvaluation(top, nil, "")
		return batch{items: []evaluation{e}, isSingle: true}, err
	}
	b.items = make([]evaluation, len(items))
	for i, item := range items {
		field := fmt.Sprintf("evaluations[%d]", i)
		members, ok := item.(map[string]any)
		if !ok {
			b.items[i].malformed = request.InvalidField(field, "is not an object")
			continue
		}
		b.items[i], err = parseEvaluation(members, top, field+".")
		b.items[i].malformed = err
	}
	return b, nil
}

func (o object) batchMembers() (items []any, semantic string, _ error) {
	items, ok := o["evaluations"].([]any)
	if !ok && o["evaluations"] != nil {
		return nil, "", request.InvalidField("evaluations", "is not an array")
	}
	if len(items) > decision.MaxOperations {
		return nil, "", request.InvalidField("evaluations",
			fmt.Sprintf("has more than %d items", decision.MaxOperations))
	}
	options, err := asObject(o["options"], "options")
	if err != nil {
		return nil, "", err
	}
	switch value := options["evaluations_semantic"]; value {
	case nil:
	case executeAll, denyOnFirstDeny, permitOnFirstPermit:
		semantic, _ = value.(string)
	default:
		return nil, "", request.InvalidField("options.evaluations_semantic",
			"is none of "+executeAll+", "+denyOnFirstDeny+", and "+permitOnFirstPermit)
	}
	return items, semantic, nil
}

// parseEvaluation decodes an item. An entity of the item replaces the whole default.
func parseEvaluation(item, defaults object, prefix string) (e evaluation, _ error) {
	member := func(name string) any {
		if value := item[name]; value != nil {
			return value
		}
		return defaults[name]
	}
	var subjectType string
	for _, text := range []struct {
		entity, name string
		into         *string
	}{
		{"subject", "type", &subjectType}, {"subject", "id", &e.subject}, {"action", "name", &e.action},
		{"resource", "type", &e.resourceType}, {"resource", "id", &e.resource},
	} {
		field := prefix + text.entity
		entity, err := asObject(member(text.entity), field)
		if err != nil {
			return e, err
		}
		if _, err := asObject(entity["properties"], field+".properties"); err != nil {
			return e, err
		}
		value, ok := entity[text.name].(string)
		if !ok {
			return e, request.InvalidField(field+"."+text.name, "is missing, or is not a string")
		}
		*text.into = value
	}
	context, err := asObject(member("context"), prefix+"context")
	e.current, _ = context["current"].(bool) // a context is free-form, so other types are ignored
	return e, err
}

// asObject returns nil for a missing value.
func asObject(value any, field string) (object, error) {
	members, ok := value.(map[string]any)
	if !ok && value != nil {
		return nil, request.InvalidField(field, "is not an object")
	}
	return members, nil
}
