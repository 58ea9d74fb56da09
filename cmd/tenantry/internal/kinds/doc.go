// Package kinds compiles a kinds file for the cache, the origin reader, and the bus. Kinds are
// configuration, not code: the built-in presets are such files too. [Overrides] change single keys
// of a file before it is compiled.
//
// CEL expressions map an event and an origin document of a kind to the same canonical value. They
// see the event as `event` and the document as `doc`. An expression that only names a member, such
// as event.data.newValue or doc["unit-price"], copies the JSON text of that member: 3.10 stays
// 3.10, and no number becomes a float. Member names match exactly. The last of several members with
// the same name counts, as in most JSON decoders.
//
// An [Envelope] names the fields that all events have, such as the version. Its expressions see the
// message as it was published. For the expressions of kinds, event.data is the object that the
// envelope names as data.
//
// All other expressions are evaluated. CEL sees a JSON number as an int if it is whole and fits 64
// bits, else as a double. A number beyond the range of a double is an error. Values that an
// expression returns unchanged keep their text, also numbers: has(doc.a) ? doc.a : doc.b returns
// 3.10. Comparisons and arithmetic are exact for any mix of numbers. Only division rounds: it drops
// the fraction for two ints, and gives a double if the digits of the quotient never end.
//
// decimal(x) accepts a number, or a string that contains a JSON number and nothing else. It returns
// the number with the same digits. string(x) returns the digits of a whole number, also of 7.0 and
// 7e0. A key may be a whole number, and a version may be a string with one.
//
// An event is refused if its key has lost digits in a double, and only invalidates if an ID in its
// value may have; see rounded.go.
//
// Expressions may use tenant, and key where it is known. They have CEL's extensions for lists,
// strings, and comprehensions, with the limits of extensions.go.
//
// Events are untrusted. If an expression fails, needs a missing member, loops for more than 10 ms,
// or would see more than 10,000 values, the event invalidates the entry, which is always safe. An
// event without a valid key is refused. An event of 1 MiB therefore never takes 20 ms. Documents
// may hold 100,000 values and take a second. If an expression fails on a document, or the document
// does not meet document.valid, the origin is at fault.
//
// Nodes exchange the entries of a kind only if its Definition is equal. This hash covers everything
// in the file that affects values, but no times.
//
// After [Set.OnWarning], a [Set] is immutable and safe for concurrent use. The package starts no
// goroutines.
package kinds
