package kinds

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/rawjson"
)

// Lua and JavaScript hold each number in a double, so an event that passes through them loses the
// last digits of a long ID. Only the spelling shows it. The ID 653247040368672769 becomes:
//
//	6.5324704036867e+17    in Lua. No exact ID looks so, and the event is refused.
//	653247040368672800     in JavaScript. One exact ID in 200 looks so too.
//	"653247040368672800"   after String(). But strings are also how exact IDs travel.
//	653247040368672768     after BigInt() or %d. Many exact IDs end in such zero bits.
//
// A node decides the last three by the keys that it holds; see [subscriber.Rounding].

// The lengths of the IDs that may be rounded, in digits. Lua prints 14, and 128 bits have 39.
const (
	minRoundedDigits = 15
	maxRoundedDigits = 39
)

// isRounded is the rounding of a number whose last digits are missing. No change has it.
const isRounded = subscriber.LooksRounded + 1

// ErrRoundedValue is the reason of [Set.Unmet] if the value of an event may have a rounded ID.
var ErrRoundedValue = errors.New("an ID may be rounded; " + subscriber.RoundingAdvice)

// keyRounding judges the key of an event. The error is an invalidKeyError.
func (k *Kind) keyRounding(key string, m *input) (subscriber.Rounding, error) {
	if k.spec.PerTenant {
		return subscriber.Exact, nil
	}
	rounding := roundingOfString(key)
	if len(key) >= minRoundedDigits {
		// An expression may turn a number into a string, or into a part of one.
		sources := [][]byte{m.raw, m.data}
		if k.event.key.program == nil {
			member, _ := k.event.key.member(m)
			sources = [][]byte{member}
		}
		for scalar := range longScalars(sources...) {
			if digits, r := roundingOfNumber(scalar); r > rounding && strings.Contains(key, digits) {
				rounding = r
			}
		}
	}
	if rounding == isRounded {
		return rounding, invalidKeyError(fmt.Sprintf("the key %.60s is rounded; %s", key,
			subscriber.RoundingAdvice))
	}
	return rounding, nil
}

// usesRoundedID reports whether the value of an event may have a rounded ID, such as a role or an
// account. The event then only invalidates, so a false alarm costs one read.
func (k *Kind) usesRoundedID(m *input, value []byte) bool {
	const maxSuspects = 20 // each costs a search of the value
	count, suspects := 0, 0
	for scalar := range longScalars(m.raw, m.data) {
		if count++; count > maxEventValues || suspects > maxSuspects {
			return true // the others would take too long
		}
		digits, rounding := roundingOfNumber(scalar)
		isSuspect := rounding >= subscriber.LooksRounded
		if scalar[0] == '"' {
			digits = string(bytes.Trim(scalar, `"`))
			isSuspect = HasRoundedSpelling(digits) || roundingOfString(digits) == isRounded
		}
		// Except in the status of a user, a number such as 5e18 is an amount.
		const minSignificant = 10
		isAmount := k.spec.Name != "user-status" && len(strings.TrimRight(digits, "0")) < minSignificant
		if !isSuspect || isAmount || digits == m.key {
			continue
		}
		if bytes.Contains(value, scalar) || bytes.Contains(value, []byte(digits)) {
			return true
		}
		suspects++
	}
	return false
}

// roundingOfNumber judges a JSON value, and returns its digits if it is a long whole number.
func roundingOfNumber(scalar []byte) (digits string, r subscriber.Rounding) {
	if scalar[0] == '"' {
		return "", subscriber.Exact
	}
	s := parseScientific(string(scalar))
	if s.places() > 0 || s.exponent < minRoundedDigits || s.exponent > maxRoundedDigits {
		return "", subscriber.Exact
	}
	digits = s.wholePart()
	switch {
	case bytes.ContainsAny(scalar, "eE") && int64(len(s.digits)) < s.exponent:
		return digits, isRounded
	case HasRoundedSpelling(digits):
		return digits, subscriber.LooksRounded
	case spellsDouble(digits, 0):
		return digits, subscriber.MayBeRounded
	}
	return digits, subscriber.Exact
}

// longDouble matches a double of at least 15 digits as Lua, PHP, Java, and Python print it.
var longDouble = regexp.MustCompile(`^-?\d\.\d+[eE]\+?(1[4-9]|[23]\d)$`)

// roundingOfString judges the text of a string.
func roundingOfString(text string) subscriber.Rounding {
	switch {
	case strings.IndexByte(text, '.') > 0 && longDouble.MatchString(text):
		return isRounded
	case HasRoundedSpelling(text) && strings.HasSuffix(text, "0000"): // one exact ID in 10,000
		return subscriber.LooksRounded
	case HasRoundedSpelling(text), spellsDouble(text, 0):
		return subscriber.MayBeRounded
	}
	return subscriber.Exact
}

// HasRoundedSpelling reports whether JavaScript prints a text for several whole numbers.
func HasRoundedSpelling(text string) bool { return spellsDouble(text, -1) }

// spellsDouble reports whether a text is a double that stands for several whole numbers. A
// precision of -1 means its shortest digits followed by zeros, and 0 means its exact digits.
func spellsDouble(text string, precision int) bool {
	if len(text) <= minRoundedDigits || len(text) > maxRoundedDigits+1 ||
		strings.Trim(text, "-0123456789") != "" {
		return false
	}
	f, err := strconv.ParseFloat(text, 64)
	return err == nil && math.Abs(f) >= 1<<53 && strconv.FormatFloat(f, 'f', precision, 64) == text
}

// longScalars yields the strings and numbers of JSON texts that may stand for a long ID.
func longScalars(texts ...[]byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, text := range texts {
			for i := 0; i < len(text); {
				end := i + 1
				if c := text[i]; c == '"' || c == '-' || (c >= '0' && c <= '9') {
					end = rawjson.Skip(text, i)
				}
				if mayBeLongID(text[i:end]) && !yield(text[i:end]) {
					return
				}
				i = end
			}
		}
	}
}

// mayBeLongID reports whether a token of JSON begins like a number, and is long or has an exponent.
func mayBeLongID(token []byte) bool {
	if len(token) < len("1e15") {
		return false
	}
	text := bytes.TrimLeft(token, `"-`)
	isNumber := len(text) > 0 && text[0] >= '0' && text[0] <= '9'
	return isNumber && (len(text) >= minRoundedDigits || bytes.ContainsAny(text, "eE"))
}
