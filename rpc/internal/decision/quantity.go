package decision

import "errors"

// maxQuantityDigits bounds the text of a quantity, and its digits before and after the point.
const maxQuantityDigits = 64

// errQuantity describes a valid quantity.
var errQuantity = errors.New(
	"write a decimal number above 0 with at most 64 digits, such as 3 or 0.5")

// Quantity says how many times a question counts the cost. The zero value counts it once.
type Quantity struct{ text string }

// ParseQuantity parses a JSON number above 0. The error describes a valid one.
func ParseQuantity(text string) (Quantity, error) {
	if len(text) > maxQuantityDigits {
		return Quantity{}, errQuantity
	}
	d, ok := parseDecimal(text)
	decimals := int64(len(d.digits)) - d.exponent
	if !ok || d.sign() <= 0 || d.exponent > maxQuantityDigits || decimals > maxQuantityDigits {
		return Quantity{}, errQuantity
	}
	return Quantity{text}, nil
}

// String returns the text that was parsed. It is empty for the zero value.
func (q Quantity) String() string { return q.text }

// maxCostDigits bounds the work of a multiplication.
const maxCostDigits = 1000

// of returns the exact total of a cost. It fails for a cost with too many digits.
func (q Quantity) of(cost amount) (total amount, ok bool) {
	if q.text == "" {
		return cost, true
	}
	if len(cost.digits) > maxCostDigits {
		return amount{}, false
	}
	factor, _ := parseDecimal(q.text)
	product := cost.times(factor)
	return amount{product, product.String()}, true
}
