package kinds

import (
	"math/big"

	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
)

// maxPlaces bounds the digits after the point of an operand, and with them the time of an
// operation. Every double fits. The range of a double bounds the digits before the point.
const maxPlaces = 400

// rounded is a quotient whose digits never end, or a result of one. It computes as a double, so
// that 1.0 / 3.0 * 3.0 is 1 and not 0.9999999999999999.
type rounded struct{ types.Double }

// calculate applies an operator of arithmetic to any two values.
func calculate(operator string, a, b ref.Val) ref.Val {
	if !isNumeric(a) || !isNumeric(b) {
		return calculateNative(operator, a, b)
	}
	areIntegers := isInteger(a) && isInteger(b)
	if areIntegers {
		v := calculateNative(operator, native(a), native(b))
		if !types.IsError(v) { // neither an overflow, nor an int with a uint
			return v
		}
	}
	x, isExactA := exactOperand(a)
	y, isExactB := exactOperand(b)
	dividesByZero := y.sign == 0 && (operator == operators.Divide || operator == operators.Modulo)
	switch {
	case dividesByZero && areIntegers:
		return types.NewErr("division by zero")
	case dividesByZero, !isExactA, !isExactB:
		return calculateRounded(operator, a, b)
	case max(x.places(), y.places()) > maxPlaces:
		return types.NewErr("cannot compute with more than %d digits after the point; "+
			"round the number at the origin", maxPlaces)
	}
	result := calculateExact(operator, x.rat(), y.rat())
	if areIntegers {
		return numberOf(wholePart(result).RatString())
	}
	places, ends := result.FloatPrec()
	if !ends {
		return calculateRounded(operator, a, b)
	}
	return doubleOf(result, places)
}

// isInteger reports whether a number has 64 bits, and neither a point nor an exponent.
func isInteger(v ref.Val) bool { return native(v).Type() != types.DoubleType }

func exactOperand(v ref.Val) (scientific, bool) {
	_, isRounded := v.(rounded)
	s, ok := scientificOf(v)
	return s, ok && !isRounded
}

// rat needs a number with at most maxPlaces.
func (s scientific) rat() *big.Rat {
	r, _ := new(big.Rat).SetString(s.String())
	return r
}

func wholePart(r *big.Rat) *big.Rat {
	return new(big.Rat).SetInt(new(big.Int).Quo(r.Num(), r.Denom()))
}

func calculateExact(operator string, x, y *big.Rat) *big.Rat {
	result := new(big.Rat)
	switch operator {
	case operators.Add:
		return result.Add(x, y)
	case operators.Subtract:
		return result.Sub(x, y)
	case operators.Multiply:
		return result.Mul(x, y)
	case operators.Divide:
		return result.Quo(x, y)
	default:
		times := wholePart(result.Quo(x, y))
		return result.Sub(x, times.Mul(times, y))
	}
}

// doubleOf returns a double of CEL if that has all digits of a result, and else a number.
func doubleOf(result *big.Rat, places int) ref.Val {
	f, _ := result.Float64()
	shortest, ok := scientificOf(types.Double(f))
	if !ok {
		return types.WrapErr(errRange)
	}
	text := result.FloatString(places)
	if exact := parseScientific(text); exact != shortest {
		return number{types.Double(f), text, exact}
	}
	return types.Double(f)
}

func calculateRounded(operator string, a, b ref.Val) ref.Val {
	x, y := a.ConvertToType(types.DoubleType), b.ConvertToType(types.DoubleType)
	v := calculateNative(operator, x, y)
	if d, ok := v.(types.Double); ok {
		return rounded{d}
	}
	return v
}

// calculateNative applies CEL's own operator, which also knows strings, lists, and times.
func calculateNative(operator string, a, b ref.Val) ref.Val {
	if a, ok := a.(traits.Adder); ok && operator == operators.Add {
		return a.Add(b)
	}
	if a, ok := a.(traits.Subtractor); ok && operator == operators.Subtract {
		return a.Subtract(b)
	}
	if a, ok := a.(traits.Multiplier); ok && operator == operators.Multiply {
		return a.Multiply(b)
	}
	if a, ok := a.(traits.Divider); ok && operator == operators.Divide {
		return a.Divide(b)
	}
	if a, ok := a.(traits.Modder); ok && operator == operators.Modulo {
		return a.Modulo(b)
	}
	return types.NoSuchOverloadErr()
}

func negate(v ref.Val) ref.Val {
	if d, ok := v.(types.Duration); ok {
		return d.Negate()
	}
	return calculate(operators.Subtract, types.IntZero, v)
}
