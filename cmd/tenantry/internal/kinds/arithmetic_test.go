package kinds_test

import (
	"encoding/json"
	"fmt"
	"math/big"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/testsize"
)

func evaluate(t *testing.T, expression, doc string) string {
	t.Helper()
	return strings.TrimPrefix(mapDocument(t, "'k'", "doc.none", expression, doc), "k ")
}

const operands = `{"ten":10,"a":2.5,"cost":3.10,"x":0.3,"y":"0.1","max":9223372036854775807,
	"big":18446744073709551615,"long":0.1000000000000000000001,"nines":0.99999999999999999999,
	"huge":1e999999999,"tiny":1e-999999999,"zero":0e999999999,"l":[10,2.50,3,0.1,2.5],
	"s":"ab","words":["b","a"],"o":{"n":2.50}}`

func TestExactNumbers(t *testing.T) {
	for _, test := range [][2]string{
		{"decimal(doc.ten) - decimal(doc.a)", "7.5"},
		{"decimal(doc.x) - decimal(doc.y)", "0.2"},
		{"[doc.a * 2 - 0.5, 1 + 0.5, 0.1 + 0.2, size(doc.l) * doc.x, 1u - 2]", "[4.5,1.5,0.3,1.5,-1]"},
		{"[doc.max + 1, -doc.big]", "[9223372036854775808,-18446744073709551615]"},
		{"doc.long * 2.0", "0.2000000000000000000002"},
		{"(doc.x > 1 ? 1 : doc.x) - 0.1", "0.2"},
		{"doc.?x.orValue(0) - doc.?none.orValue(0.1)", "0.2"},
		{"string(doc.?x.orValue(0)) + string(doc.a + 1)", `"0.33.5"`},
		{"[1.0 - double(doc.x), double(doc.ten) - double(doc.a), double(doc.a * 3)]", "[0.7,7.5,7.5]"},
		{"[int(doc.nines), int('-2.50'), uint(doc.a), uint('7.0'), int(doc.tiny)]", "[0,-2,2,7,0]"},
		{"int(doc.max - 0.5)", "9223372036854775806"},
		{"[doc.ten / 4.0, doc.a / 2, doc.x / 0.1, doc.cost % 1, doc.ten / 4u]", "[2.5,1.25,3,0.1,2]"},
		{"doc.long > 0.1 && !(doc.long in [0.1]) && [doc.long] != [0.1] && doc.tiny > 0", "true"},
		{"doc.x - 0.1 in [0.2] && doc.a * 4 in {10: 1} && !(doc.nines in {1: 1})", "true"},
		{"optional.of(2.5) == doc.?a && doc.a * 2 == 5.0", "true"},
		{"'é😀' != '' &&\n -doc.long == - .1000000000000000000001", "true"},
		{"doc.l.sort()", "[0.1,2.50,2.5,3,10]"},
		{"[0.1, doc.long].sortBy(n, -n)[0]", "0.1000000000000000000001"},
		{"doc.l.distinct()", "[10,2.50,3,0.1]"},
		{"doc.l.transformList(i, n, i * n)", "[0,2.5,6,0.3,10]"},
		{"[doc.zero + 1, string(doc.zero)]", `[1,"0"]`},
	} {
		if got := evaluate(t, test[0], operands); got != test[1] {
			t.Errorf("%s: got %s, want %s", test[0], got, test[1])
		}
	}
}

// TestReleasedResults has results on which stored kinds files rely.
func TestReleasedResults(t *testing.T) {
	for _, test := range [][2]string{
		{"[doc.cost, double(doc.cost), -doc.cost, doc.cost + 0.0, 3.10]", "[3.10,3.10,-3.1,3.1,3.1]"},
		{"[doc.ten / 4, -doc.ten % 4, doc.big / 2u]", "[2,-2,9223372036854775807]"},
		{"[doc.a * 2.0 / (1.0 + 1.0), 0.1 / doc.x]", "[2.5,0.33333333333333337]"},
		{"[1.0 / 3.0 * 3.0, int(doc.a / 0.3), doc.a / 0.0 > doc.a]", "[1,8,true]"},
		{"[doc.a * 1e21, doc.a * 1e-9, string(doc.a * 2.0)]", `[2.5e+21,2.5e-9,"5"]`},
		{"type(doc.a * 2.0) == double && type(doc.ten - 1) == int && type(1u + 1u) == uint", "true"},
		{"doc.long == 0.1000000000000000000001 && doc.tiny < 1", "true"},
		{"[doc.s + doc.s, doc.words + doc.words.sort()]", `["abab",["b","a","a","b"]]`},
		{"doc.words.sortBy(w, w).reverse().sort().slice(0, int(doc.a)).join(',')", `"a,b"`},
		{"[doc.l[size(doc.l) - 4], doc.l[doc.a - 0.5]]", "[2.50,3]"},
		{"[doc.l in ['a'], doc.o == doc.l, doc.s in doc.o, doc.a == doc.s].exists(b, b)", "false"},
		{"doc.o != {'m': 2.5} && doc.s <= doc.s && doc.l.exists_one(n, n > 3)", "true"},
		{"[int('007'), int(dyn(timestamp(doc.ten + 1)) - dyn(duration('1s')))]", "[7,10]"},
		{"'%.2f %d'.format([doc.a / 3.0, doc.ten + 1]).substring(1 + 1)", `"83 11"`},
	} {
		if got := evaluate(t, test[0], operands); got != test[1] {
			t.Errorf("%s: got %s, want %s", test[0], got, test[1])
		}
	}
}

func TestArithmeticRefuses(t *testing.T) {
	for expression, want := range map[string]string{
		"doc.huge - 1":               "beyond the range of a double",
		"decimal(doc.huge)":          "beyond the range of a double",
		"decimal('1e999999999') > 1": "beyond the range of a double",
		"1e308 * doc.ten":            "beyond the range of a double",
		"doc.tiny + 1":               "more than 400 digits after the point",
		"doc.ten / 0":                "division by zero",
		"doc.a / 0":                  "Inf",
		"int(doc.big)":               "18446744073709551615 is beyond the range of int",
		"uint(-doc.x)":               "-0.3 is beyond the range of uint",
		"doc.x - doc.y":              "no such overload",
		"doc.x < doc.y":              "no such overload",
		"[doc.x, doc.y].sort()":      "cannot sort",
	} {
		got := evaluate(t, expression, operands)
		if !strings.HasPrefix(got, "error: ") || !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", expression, got, want)
		}
	}
}

// randomNumber returns a JSON number. Many are at the limits of ints and doubles.
func randomNumber(r *rand.Rand) string {
	pick := func(all ...string) string { return all[r.IntN(len(all))] }
	digits := func() string { return strconv.FormatUint(r.Uint64()>>r.IntN(64), 10) }
	return pick("", "", "-") +
		pick("0", "1", digits(), "1"+digits()+digits(), "9007199254740993", "9223372036854775807",
			"9223372036854775808", "18446744073709551615") +
		pick("", "", "", ".0", ".10", ".00000000000000000001", "."+digits()) +
		pick("", "", "", "", "E+2", "e"+strconv.Itoa(r.IntN(60)-30))
}

func rat(t *testing.T, text string) *big.Rat {
	t.Helper()
	r, ok := new(big.Rat).SetString(text)
	if !ok {
		t.Fatalf("%s is no number", text)
	}
	return r
}

// checkArithmetic compares the operators with math/big. The expressions x and y give a and b.
func checkArithmetic(t *testing.T, a, b, x, y string) {
	t.Helper()
	expression := strings.NewReplacer("X", x, "Y", y).Replace(`[X + Y, X - Y, X * Y, -(X),
		(X + Y) * X - Y, string(X - Y), X < Y ? -1 : X > Y ? 1 : 0, dyn(X) in [Y] ? 0 : X >= Y ? 1 : -1]`)
	text := evaluate(t, expression, fmt.Sprintf(`{"a":%s,"b":%s}`, a, b))
	var got []json.Number
	if err := json.Unmarshal([]byte(text), &got); err != nil {
		t.Fatalf("%s = %s, %s = %s: %s", x, a, y, b, text)
	}
	p, q := rat(t, a), rat(t, b)
	sum, difference := new(big.Rat).Add(p, q), new(big.Rat).Sub(p, q)
	chain := new(big.Rat).Sub(new(big.Rat).Mul(sum, p), q)
	order := big.NewRat(int64(p.Cmp(q)), 1)
	for i, want := range []*big.Rat{
		sum, difference, new(big.Rat).Mul(p, q), new(big.Rat).Neg(p), chain, difference, order, order,
	} {
		if rat(t, got[i].String()).Cmp(want) != 0 {
			t.Errorf("%s = %s, %s = %s: result %d is %s, want %s", x, a, y, b, i, got[i], want)
		}
	}
}

func TestArithmeticAgreesWithBig(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	spell := func(member, text string) string {
		forms := []string{member, "decimal(" + member + ")", "decimal('" + text + "')"}
		if _, err := strconv.ParseInt(text, 10, 64); err == nil || strings.ContainsAny(text, ".eE") {
			forms = append(forms, text)
		}
		return forms[r.IntN(len(forms))]
	}
	for range testsize.Choose(80, 400) {
		a, b := randomNumber(r), randomNumber(r)
		if r.IntN(4) == 0 { // equal, or nearly
			b = rat(t, a).FloatString(20) + strconv.Itoa(r.IntN(2))
		}
		checkArithmetic(t, a, b, spell("doc.a", a), spell("doc.b", b))
	}
}

func FuzzArithmetic(f *testing.F) {
	f.Add("0.3", "-1E+2")
	f.Add("9223372036854775807", "0.000e-7")
	ordinary := regexp.MustCompile(`^-?(0|[1-9]\d{0,40})(\.\d{1,40})?([eE][+-]?\d\d?)?$`)
	f.Fuzz(func(t *testing.T, a, b string) {
		if ordinary.MatchString(a) && ordinary.MatchString(b) {
			checkArithmetic(t, a, b, "doc.a", "doc.b")
			return
		}
		got := evaluate(t, "decimal(doc.a) * decimal(doc.b)", fmt.Sprintf(`{"a":%q,"b":%q}`, a, b))
		if strings.Contains(got, "internal error") { // CEL has caught a panic
			t.Error(got)
		}
	})
}
