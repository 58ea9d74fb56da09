package packed

import (
	"encoding/binary"
	"slices"
)

// List is the result of calls of [Append]. Each text follows its length. The zero value is empty.
type List string

// Append appends a text to the bytes of a list.
func Append[T ~string | ~[]byte](list []byte, text T) []byte {
	return append(binary.AppendUvarint(list, uint64(len(text))), text...)
}

// Cut returns the first text and the others. They share the memory of the list, which must not be
// empty.
func (l List) Cut() (first string, rest List) {
	n, i := int(l[0]&0x7f), 1
	for ; l[i-1] >= 0x80; i++ {
		n |= int(l[i]&0x7f) << (7 * i)
	}
	return string(l[i : i+n]), l[i+n:]
}

// All yields the texts in order.
func (l List) All(yield func(string) bool) {
	for l != "" {
		var text string
		if text, l = l.Cut(); !yield(text) {
			return
		}
	}
}

// Texts returns the texts in order, or nil.
func (l List) Texts() []string {
	count := 0
	for range l.All {
		count++
	}
	return slices.AppendSeq(slices.Grow([]string(nil), count), l.All)
}
