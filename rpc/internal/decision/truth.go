package decision

import "strings"

// Truth reads a JSON value that means true or false, in the spellings of databases and forms, such
// as 1, "t", or "No". A missing or null value is false. Anything else is not ok.
func Truth(value []byte) (truth, ok bool) {
	if isNull(value) {
		return false, true
	}
	if text, isText := Text(value); isText {
		value = text
	}
	word := strings.ToLower(string(value))
	switch word {
	case "true", "t", "yes", "y", "on":
		return true, true
	case "false", "f", "no", "n", "off":
		return false, true
	}
	digits, _ := wholeNumber(word)
	return digits == "1", digits == "1" || digits == "0"
}
