package decision

import (
	"encoding/json"
	"fmt"
	"math/big"
	"math/rand/v2"
	"strings"
	"testing"
)

func TestParseQuantity(t *testing.T) {
	for _, text := range []string{"1", "0.5", "3.10", "1e-7", "1E3", strings.Repeat("9", 64)} {
		if q, err := ParseQuantity(text); err != nil || q.String() != text {
			t.Errorf("%s: got %q, %v", text, q, err)
		}
	}
	for _, text := range []string{
		"", "0", "0.0", "-0", "0e5", "-1", "+1", " 1", "1,5", ".5", "01", "NaN", "Infinity", `"1"`,
		"1e64", "1e-65", "1e1000000", strings.Repeat("9", 65), strings.Repeat("9", 1_000_000),
	} {
		if q, err := ParseQuantity(text); err == nil {
			t.Errorf("%.70s: got %.70q", text, q)
		}
	}
}

// checkTotal compares a total, and the verdicts for balances around it, with math/big.
func checkTotal(t *testing.T, cost string, q Quantity) {
	t.Helper()
	want, _ := new(big.Rat).SetString(cost)
	factor, _ := new(big.Rat).SetString(q.String())
	want.Mul(want, factor)
	const decimals = 400 // more than any product has
	tiny, _ := new(big.Rat).SetString(fmt.Sprint("1e-", decimals))
	for _, offset := range []*big.Rat{new(big.Rat).Neg(tiny), new(big.Rat), tiny} {
		credits := new(big.Rat).Add(want, offset).FloatString(decimals)
		document := fmt.Appendf(nil, `{"cost":%s,"availableCredits":%s}`, cost, credits)
		v, err := Decide(Question{Type: Afford, Quantity: q}, func() Settings { return Settings{} },
			func(in Input, _ bool) (Fields, bool, error) { return Parse(in.Kind, document), true, nil })
		got, ok := new(big.Rat).SetString(v.Cost)
		if err != nil || !ok || got.Cmp(want) != 0 || !json.Valid([]byte(v.Cost)) {
			t.Fatalf("%s times %s: got %s, %v", q, cost, v.Cost, err)
		}
		if v.Allowed() != (offset.Sign() >= 0 || want.Sign() == 0) {
			t.Fatalf("%s times %s, balance %s: got %v", q, cost, credits, v.Reasons)
		}
	}
}

func TestTotalsAgreeWithBig(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	digits := func(n int) string {
		alphabet := []string{"0123456789", "09", "9", "0001"}[random.IntN(4)]
		b := make([]byte, 1+random.IntN(n))
		for i := range b {
			b[i] = alphabet[random.IntN(len(alphabet))]
		}
		return string(b)
	}
	number := func(maxExponent int) string {
		text := strings.TrimLeft(digits(22), "0")
		if text == "" || random.IntN(3) == 0 {
			text = "0"
		}
		if random.IntN(2) == 0 {
			text += "." + digits(22)
		}
		if random.IntN(3) == 0 {
			text += fmt.Sprintf("e%+d", random.IntN(2*maxExponent)-maxExponent)
		}
		return text
	}
	for checked := 0; checked < 3000; {
		if q, err := ParseQuantity(number(40)); err == nil {
			checkTotal(t, []string{"", "", "", "-"}[random.IntN(4)]+number(99), q)
			checked++
		}
	}
}

func FuzzQuantity(f *testing.F) {
	f.Add("0.1", "3")
	f.Add("-99.90e70", "0.0999e-9")
	f.Fuzz(func(t *testing.T, cost, quantity string) {
		q, err := ParseQuantity(quantity)
		if _, ok := parseDecimal(cost); err == nil && ok && smallExponent.MatchString(cost) {
			checkTotal(t, cost, q)
		}
	})
}
