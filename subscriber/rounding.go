package subscriber

// Rounding says what the spelling of a key tells about its way through a double, which loses the
// last digits of a long ID. A node accepts each key that it holds.
type Rounding uint8

// The roundings of a key.
const (
	Exact Rounding = iota
	// MayBeRounded is a spelling that exact IDs often have. A node refuses an unknown key if it holds
	// another that rounds to the same double.
	MayBeRounded
	// LooksRounded is a spelling that exact IDs rarely have. A node refuses an unknown key.
	LooksRounded
)

// RoundingAdvice ends each message about a rounded ID.
const RoundingAdvice = "Lua and JavaScript round long numbers, so keep IDs in strings throughout"
