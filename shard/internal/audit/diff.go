package audit

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/tenantry/tenantry/cache"
)

// maxValue is the size of the largest value that is compared field by field.
const maxValue = 256 << 10

// clip replaces a large value with its hash, so that waiting differences take little memory.
func clip(a cache.Answer) cache.Answer {
	if len(a.Value) > maxValue {
		a.Value = fmt.Appendf(nil, `"%x"`, sha256.Sum256(a.Value))
	}
	return a
}

// diff returns the sorted paths of the fields in which two answers differ, such as ".limits.seats".
// The path of the whole value is empty.
//
// Events, lists, and items often spell one value in different ways. So the order of members and the
// notation of numbers never count. An event may also order elements differently from the
// document of its version.
func diff(served, origin *cache.Answer) []string {
	d := differ{ordered: served.Source != cache.SourceEvent || !sameVersion(served, origin)}
	return d.diff(served, origin)
}

// isShuffled reports whether two answers differ only in the order of elements.
func isShuffled(a, b *cache.Answer) bool { return len(new(differ).diff(a, b)) == 0 }

func (d *differ) diff(a, b *cache.Answer) []string {
	if a.Absent != b.Absent {
		return []string{""}
	}
	if bytes.Equal(a.Value, b.Value) {
		return nil
	}
	x, errX := decode(a.Value)
	y, errY := decode(b.Value)
	if errX != nil || errY != nil {
		return []string{""}
	}
	d.compare("", x, y)
	slices.Sort(d.paths)
	return d.paths
}

// sameVersion reports whether both answers have a document, and no version tells them apart.
func sameVersion(a, b *cache.Answer) bool {
	return !a.Absent && !b.Absent && (!a.Versioned || !b.Versioned || a.Version == b.Version)
}

func decode(text []byte) (value any, err error) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	err = d.Decode(&value)
	return value, err
}

type differ struct {
	ordered bool // the order of elements counts
	paths   []string
}

// maxPath is the length of a path from which its object counts as one field.
const maxPath = 128

func (d *differ) compare(path string, x, y any) {
	a, isObjectA := x.(map[string]any)
	b, isObjectB := y.(map[string]any)
	if !isObjectA || !isObjectB || len(path) >= maxPath {
		if d.canonical(x) != d.canonical(y) {
			d.paths = append(d.paths, path)
		}
		return
	}
	for name, member := range a {
		if other, ok := b[name]; ok {
			d.compare(path+"."+name, member, other)
		} else {
			d.paths = append(d.paths, path+"."+name)
		}
	}
	for name := range b {
		if _, ok := a[name]; !ok {
			d.paths = append(d.paths, path+"."+name)
		}
	}
}

// canonical returns a text that is the same for equal values.
func (d *differ) canonical(value any) string {
	var parts []string
	switch v := value.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			parts = append(parts, strconv.Quote(name)+":"+d.canonical(v[name]))
		}
		return "{" + strings.Join(parts, ",") + "}"
	case []any:
		for _, element := range v {
			parts = append(parts, d.canonical(element))
		}
		if !d.ordered {
			slices.Sort(parts)
		}
		return "[" + strings.Join(parts, ",") + "]"
	case json.Number:
		return canonicalNumber(string(v))
	case string:
		return strconv.Quote(v)
	}
	return fmt.Sprint(value)
}

// canonicalNumber returns a number as an exact fraction, unless that would take long.
func canonicalNumber(text string) string {
	_, exponent, _ := strings.Cut(strings.ToLower(text), "e")
	if len(text) > 100 || len(strings.TrimLeft(exponent, "+-0")) > 2 {
		return text
	}
	r, _ := new(big.Rat).SetString(text)
	return r.RatString()
}
