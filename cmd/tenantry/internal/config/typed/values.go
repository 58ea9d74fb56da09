package typed

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
	"time"
)

// Word returns a text in lower case, without the white space around it.
func Word(text string) string { return strings.ToLower(trim(text)) }

// trim keeps no-break spaces, so that they get their own message.
func trim(text string) string { return strings.Trim(text, " \t\r\n") }

// Bool reads true, yes, on, 1, and their opposites, in any letter case.
func Bool(text string) (bool, error) {
	switch Word(text) {
	case "true", "yes", "on", "1":
		return true, nil
	case "false", "no", "off", "0":
		return false, nil
	}
	return false, fmt.Errorf("%.40q is not true or false", text)
}

// number has an exponent, because Helm writes a million as 1e+06.
const number = `[+-]?\d{1,30}(?:_\d{3}){0,6}(?:\.\d{1,30})?(?:e\+?\d{1,2})?`

var (
	numberForm = regexp.MustCompile(`^` + number + `$`)
	sizeForm   = regexp.MustCompile(`^(` + number + `) ?(?:([kmgt])(i?))?b?$`)
	// grouped is a thousand in German, and one in English.
	grouped = regexp.MustCompile(`\.\d{3}$`)
)

// scale multiplies a decimal number exactly, and drops the fraction of the result.
func scale(decimal string, factor int64) (n int64, whole, ok bool) {
	r, ok := new(big.Rat).SetString(strings.ReplaceAll(decimal, "_", ""))
	if !ok {
		return 0, false, false
	}
	r.Mul(r, big.NewRat(factor, 1))
	i := new(big.Int).Quo(r.Num(), r.Denom())
	return i.Int64(), r.IsInt(), i.IsInt64()
}

// Int reads a whole number such as 100000, 100_000, or 1e5.
func Int(text string) (int64, error) {
	if word := Word(text); numberForm.MatchString(word) && !grouped.MatchString(word) {
		if n, whole, ok := scale(word, 1); ok && whole {
			return n, nil
		}
	}
	return 0, fmt.Errorf("%.40q is not a whole number", text)
}

// Size reads a number of bytes. Units with an i are powers of 1024 (2Gi, 1.5GiB), and the others
// powers of 1000 (16MB, 1G).
func Size(text string) (int64, error) {
	m := sizeForm.FindStringSubmatch(Word(text))
	switch {
	case m == nil:
	case strings.HasSuffix(trim(text), "m"):
		return 0, fmt.Errorf("%.40q is not a size, because m means mebi to Docker and milli to "+
			"Kubernetes; write %sMiB or %[2]sMB", text, m[1])
	case m[2] == "":
		if n, err := Int(m[1]); err == nil {
			return n, nil
		}
	default:
		factor, base := int64(1), int64(1000)
		if m[3] == "i" {
			base = 1024
		}
		for range strings.Index("kmgt", m[2]) + 1 {
			factor *= base
		}
		if n, _, ok := scale(m[1], factor); ok {
			return n, nil
		}
	}
	return 0, fmt.Errorf("%.40q is not a size; write one such as 8MiB, 1.5Gi, or 16MB", text)
}

var (
	durationPart = regexp.MustCompile(`(\d+\.?\d*|\.\d+) ?(ns|[uµμ]s|ms|[smhdw]) ?`)
	durationForm = regexp.MustCompile(`^[+-]?(0|(` + durationPart.String() + `)+)$`)
)

// Duration is [time.ParseDuration] with spaces, days of 24 hours (d), and weeks (w). Units are in
// lower case, because 1M may be a month.
func Duration(text string) (time.Duration, error) {
	const day, maxBytes = 24 * time.Hour, 100
	if s := trim(text); len(s) <= maxBytes && durationForm.MatchString(s) {
		s = durationPart.ReplaceAllStringFunc(s, func(part string) string {
			m := durationPart.FindStringSubmatch(part)
			unit := map[string]time.Duration{"d": day, "w": 7 * day}[m[2]]
			if n, _, ok := scale(m[1], int64(unit)); ok && unit != 0 {
				return fmt.Sprintf("%dns", n)
			}
			return m[1] + m[2]
		})
		if d, err := time.ParseDuration(s); err == nil {
			return d, nil
		}
	}
	return 0, fmt.Errorf("%.40q is not a duration such as 200ms, 4s or 15m", text)
}

var timeForm = regexp.MustCompile(
	`^(\d{4}-\d\d?-\d\d?)(?:(?:t| +)([\d:.,]+))? *(?:z|([+-][\d:]+))?(?: ?(?:utc|gmt))?$`)

// Time reads RFC 3339, also with a space for the T, and without seconds, zone, or time of day. As
// in YAML, the default zone is UTC, and a day begins at midnight.
func Time(text string) (time.Time, error) {
	if m := timeForm.FindStringSubmatch(Word(text)); m != nil {
		for _, clock := range []string{"15:04:05", "15:04", ""} {
			for _, zone := range []string{"", "-07:00", "-0700", "-07"} {
				if t, err := time.Parse("2006-1-2T"+clock+zone, m[1]+"T"+m[2]+m[3]); err == nil {
					return t, nil
				}
			}
		}
	}
	return time.Time{}, fmt.Errorf("%.40q is not a time; write one such as 2027-06-30T00:00:00Z", text)
}
