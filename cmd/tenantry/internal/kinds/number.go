package kinds

import (
	"cmp"
	"encoding/json"
	"errors"
	"math"
	"strconv"
	"strings"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"github.com/tenantry/tenantry/subscriber/rawjson"
)

// number is a JSON number that is no int of CEL, such as 2.50 or 18446744073709551615. It keeps its
// text. CEL sees a double. Its operators do not know this type, so [exactOperators] replaces them.
type number struct {
	types.Double

	text  string
	exact scientific
}

var (
	errNotNumber = errors.New("neither a number nor a string with a number such as 2.50")
	// errRange rejects a number that many clients cannot read.
	errRange = errors.New("a number beyond the range of a double; the maximum is about 1.8e308")
)

// numberOf returns an int for a whole number of 64 bits, and a number for others.
func numberOf(text string) ref.Val {
	if i, err := strconv.ParseInt(text, 10, 64); err == nil && text != "-0" {
		return types.Int(i)
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil || !isFinite(f) {
		return types.WrapErr(errRange)
	}
	return number{types.Double(f), text, parseScientific(text)}
}

func isFinite(f float64) bool { return !math.IsInf(f, 0) && !math.IsNaN(f) }

// ConvertToType implements [ref.Val]. A string has all digits.
func (n number) ConvertToType(t ref.Type) ref.Val {
	if t != types.StringType {
		return n.Double.ConvertToType(t)
	}
	if whole, ok := wholeNumber(n.text); ok {
		return types.String(whole)
	}
	return types.String(n.text)
}

// native returns the nearest value that the functions of CEL know.
func native(v ref.Val) ref.Val {
	switch v := v.(type) {
	case rounded:
		return v.Double
	case number:
		if u, err := strconv.ParseUint(v.text, 10, 64); err == nil && u > math.MaxInt64 {
			return types.Uint(u)
		}
		return v.Double
	}
	return v
}

// scientific is the number sign × 0.digits × 10^exponent. The digits neither begin nor end with a
// zero, so equal numbers are equal structs. The zero value is 0.
type scientific struct {
	sign     int
	digits   string
	exponent int64
}

// parseScientific parses a valid number. Its cost does not depend on the exponent.
func parseScientific(text string) scientific {
	s := scientific{sign: 1}
	text, isNegative := strings.CutPrefix(text, "-")
	if isNegative {
		s.sign = -1
	}
	if i := strings.IndexAny(text, "eE"); i >= 0 {
		s.exponent, _ = strconv.ParseInt(text[i+1:], 10, 60) // out of range: the nearest limit
		text = text[:i]
	}
	whole, fraction, _ := strings.Cut(text, ".")
	significant := strings.TrimLeft(whole+fraction, "0")
	if significant == "" {
		return scientific{}
	}
	s.exponent += int64(len(significant) - len(fraction))
	s.digits = strings.TrimRight(significant, "0")
	return s
}

// scientificOf returns false for all but finite numbers. A double stands for its shortest text, so
// 0.1 is one tenth.
func scientificOf(v ref.Val) (scientific, bool) {
	switch v := v.(type) {
	case number:
		return v.exact, true
	case rounded:
		return scientificOf(v.Double)
	case types.Int:
		return parseScientific(strconv.FormatInt(int64(v), 10)), true
	case types.Uint:
		return parseScientific(strconv.FormatUint(uint64(v), 10)), true
	case types.Double:
		if isFinite(float64(v)) {
			return parseScientific(strconv.FormatFloat(float64(v), 'e', -1, 64)), true
		}
	}
	return scientific{}, false
}

func (s scientific) compare(other scientific) int {
	magnitude := cmp.Or(cmp.Compare(s.exponent, other.exponent), cmp.Compare(s.digits, other.digits))
	return cmp.Or(cmp.Compare(s.sign, other.sign), s.sign*magnitude)
}

// places returns the number of digits after the point.
func (s scientific) places() int64 { return max(int64(len(s.digits))-s.exponent, 0) }

// wholePart returns the text before the point. The number must be in the range of a double.
func (s scientific) wholePart() string {
	if s.exponent <= 0 {
		return "0"
	}
	length := int(s.exponent)
	digits := s.digits[:min(length, len(s.digits))]
	return s.signText() + digits + strings.Repeat("0", length-len(digits))
}

// String returns a JSON number with an exponent.
func (s scientific) String() string {
	return s.signText() + "0." + cmp.Or(s.digits, "0") + "e" + strconv.FormatInt(s.exponent, 10)
}

func (s scientific) signText() string {
	if s.sign < 0 {
		return "-"
	}
	return ""
}

// wholeNumber returns the digits of a valid number without a point or an exponent: some programs
// write 7 as 7.0 or 7e0. It fails if the number is not whole.
func wholeNumber(text string) (string, bool) {
	s := parseScientific(text)
	if s.places() > 0 {
		return "", false
	}
	return s.wholePart(), true
}

// numberText returns the text of a JSON number, or of a string that contains nothing else.
func numberText(raw []byte) (string, error) {
	text := string(raw)
	if strings.HasPrefix(text, `"`) {
		text, _ = rawjson.Unquote(raw)
	}
	return text, checkNumber(text)
}

// checkNumber accepts a JSON number in the range of a double, without space around it.
func checkNumber(text string) error {
	isDigit := func(c byte) bool { return c >= '0' && c <= '9' }
	if text == "" || (!isDigit(text[0]) && text[0] != '-') || !isDigit(text[len(text)-1]) ||
		!json.Valid([]byte(text)) {
		return errNotNumber
	}
	if _, err := strconv.ParseFloat(text, 64); err != nil {
		return errRange
	}
	return nil
}

const decimalFunction = "decimal"

// decimal returns a number, or the number in a string, with the same digits.
func decimal(v ref.Val) ref.Val {
	if isNumeric(v) {
		return v
	}
	text, _ := v.(types.String)
	if err := checkNumber(string(text)); err != nil {
		return types.WrapErr(err)
	}
	return numberOf(string(text))
}

func isNumeric(v ref.Val) bool {
	t := v.Type()
	return t == types.IntType || t == types.UintType || t == types.DoubleType
}

// truncate returns the conversion to int or uint. It drops the fraction of each number that decimal
// accepts, and leaves other values to CEL.
func truncate(t *types.Type) func(ref.Val) ref.Val {
	return func(v ref.Val) ref.Val {
		s, ok := scientificOf(decimal(v))
		if !ok {
			return v.ConvertToType(t)
		}
		whole := types.String(s.wholePart()).ConvertToType(t)
		if types.IsError(whole) || (t == types.UintType && s.sign < 0) {
			return types.NewErr("%.80s is beyond the range of %s; use decimal instead",
				v.ConvertToType(types.StringType), t)
		}
		return whole
	}
}
