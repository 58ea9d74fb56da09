package decision

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sort"
	"strings"
)

// sorted is a set of patterns, such as the permissions of a role. A "*" at the end of one stands
// for any text, and the part before it is the stem.
//
// The patterns are in the order of their stems, and none covers another. So of all patterns, only
// the last one whose stem is not after a name can cover that name.
//
// The set begins with the offsets of its patterns and of its end. The zero value is empty.
type sorted string

const offsetBytes = 4

// sortPatterns returns the bytes of a set. It reorders and overwrites the patterns.
func sortPatterns(patterns []string) []byte {
	if len(patterns) == 0 {
		return nil
	}
	slices.SortFunc(patterns, func(a, b string) int {
		return cmp.Or(strings.Compare(stem(a), stem(b)), len(b)-len(a)) // "a*" comes before "a"
	})
	kept, size := patterns[:0], 0
	for _, pattern := range patterns {
		if len(kept) == 0 || !covers(kept[len(kept)-1], stem(pattern)) {
			kept, size = append(kept, pattern), size+len(pattern)
		}
	}

	offsets := offsetBytes * (len(kept) + 1)
	set := make([]byte, offsets, offsets+size)
	for i, pattern := range kept {
		binary.LittleEndian.PutUint32(set[offsetBytes*i:], uint32(len(set)))
		set = append(set, pattern...)
	}
	binary.LittleEndian.PutUint32(set[offsets-offsetBytes:], uint32(len(set)))
	return set
}

func stem(pattern string) string {
	if hasStar(pattern) {
		return pattern[:len(pattern)-1]
	}
	return pattern
}

func hasStar(pattern string) bool { return pattern != "" && pattern[len(pattern)-1] == '*' }

// covers reports whether a pattern covers a name.
func covers(pattern, name string) bool {
	return pattern == name || (hasStar(pattern) && strings.HasPrefix(name, stem(pattern)))
}

func (s sorted) offset(i int) int {
	return int(binary.LittleEndian.Uint32([]byte(s[offsetBytes*i:][:offsetBytes])))
}

func (s sorted) len() int {
	if s == "" {
		return 0
	}
	return s.offset(0)/offsetBytes - 1
}

func (s sorted) at(i int) string { return string(s[s.offset(i):s.offset(i+1)]) }

// find returns the pattern that covers a name.
func (s sorted) find(name string) (pattern string, ok bool) {
	after := sort.Search(s.len(), func(i int) bool { return stem(s.at(i)) > name })
	if after == 0 {
		return "", false
	}
	pattern = s.at(after - 1)
	return pattern, covers(pattern, name)
}

func (s sorted) covers(name string) bool {
	_, ok := s.find(name)
	return ok
}

// includes reports whether the set covers each name that another one does.
func (s sorted) includes(other sorted) bool {
	for i := range other.len() {
		pattern := other.at(i)
		own, ok := s.find(stem(pattern))
		if !ok || (hasStar(pattern) && !hasStar(own)) {
			return false
		}
	}
	return true
}
