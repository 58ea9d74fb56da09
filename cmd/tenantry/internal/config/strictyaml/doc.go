// Package strictyaml decodes YAML into structs and reports every problem at once.
//
// Field tags describe the keys of a struct:
//
//	yaml:"name"       the key
//	doc:"…"           one line of documentation, with the unit
//	oneof:"a|b"       the allowed values of a string, which a file may write in any case
//	min:"…" max:"…"   the bounds of a number, duration, or size, both inclusive
//	default:"varies"  the default depends on other keys; see [Encode]
//
// A field keeps its value if the file does not set it, so callers set the defaults first.
//
// The decoder rejects everything that a reader could overlook: unknown and duplicate keys, values
// of the wrong type, numbers without a unit, keys without a value, a second document, anchors,
// aliases, merge keys, and tags. It walks a document along the struct's shape, not the document's
// own, so a deep or large document costs no more than parsing it.
//
// A [Report] collects the problems of the decoder and those that the caller finds later, each with
// the place of its key. Nothing here is safe for concurrent use. Calls share no state.
package strictyaml
