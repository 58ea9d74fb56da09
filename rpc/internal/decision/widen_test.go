package decision

import (
	"math/rand/v2"
	"testing"
)

const absent = "absent"

func item(kind, json string) Item {
	if json == absent || json == "" {
		return Item{Absent: json == absent}
	}
	return Item{Fields: Parse(kind, []byte(json))}
}

// states has states of each kind, with all that can tell two apart.
var states = map[string][]string{
	KindUserStatus: {
		absent, `{}`, `{"status":"active"}`, `{"status":"ACTIVE","roles":["r"]}`,
		`{"status":"trial","roles":["r","other"]}`, `{"status":"gone","roles":["r"]}`,
		`{"status":"active","roles":["r"],"account":"a"}`, `{"status":"gone","account":"a"}`,
		`{"status":"active","roles":["r"],"account":"b"}`,
		`{"status":"active","roles":["r"],"account":[]}`,
	},
	KindRole: grants,
	KindPlan: grants,
	KindCreditConfig: {
		absent, `{}`, `{"cost":0}`, `{"cost":-1}`, `{"cost":"1.0"}`,
		`{"cost":5}`, `{"cost":1e2}`,
	},
	KindCreditBalance: {
		absent, `{}`, `{"availableCredits":-2}`, `{"availableCredits":0}`,
		`{"availableCredits":"5"}`, `{"availableCredits":1,"unlimited":true}`,
		`{"unlimited":true}`, `{"availableCredits":100,"unlimited":false}`,
	},
}

var grants = []string{
	absent, `{}`, `{"permissions":null}`, `{"permissions":["a"]}`,
	`{"permissions":["a*"]}`, `{"permissions":["a**"]}`, `{"permissions":["*"]}`,
	`{"permissions":["ab","b"]}`, `{"permissions":["*"],"except":["a"]}`,
	`{"permissions":["*"],"except":["a","b"]}`, `{"permissions":["*"],"except":1}`,
	`{"permissions":["*"],"except":["A*"]}`, `{"permissions":["*"],"except":["*b"]}`,
	`{"permissions":["*"],"except":["x *b"]}`, `{"permissions":["a*","b"],"except":["a, b"]}`,
}

// No request gets a yes from a state that does not widen, unless the earlier state gives one too.
func TestStateThatDoesNotWidenAllowsNothingNew(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(kind string) Item {
		return item(kind, states[kind][random.IntN(len(states[kind]))])
	}
	yeses := 0
	for range 200_000 {
		s := Settings{Active: []string{"active", "trial"}, Options: Options{
			Payer: Payer(random.IntN(3)), FreeUnpriced: random.IntN(2) == 0, Plan: random.IntN(2) == 0,
			Exceptions: random.IntN(2) == 0, Unlimited: random.IntN(2) == 0,
		}}
		q := Question{
			Type: Type(random.IntN(4)), User: "u", Tenant: "t",
			Operation: []string{"a", "ab", "a*", "b", "a b"}[random.IntN(5)],
		}
		world := map[Input]Item{}
		allows := func() bool {
			isAllowed, _ := Allows(&q, s, func(in Input, _ bool) (Fields, bool, error) {
				if _, isKnown := world[in]; !isKnown {
					world[in] = pick(in.Kind)
				}
				return world[in].Fields, !world[in].Absent, nil
			})
			return isAllowed
		}
		if !allows() {
			continue
		}
		for _, in := range []Input{
			{KindUserStatus, "u"}, {KindRole, "r"}, {KindPlan, "t"}, {KindCreditConfig, q.Operation},
			{KindCreditBalance, "u"},
		} {
			after, isRead := world[in]
			if before := pick(in.Kind); isRead && !s.Widens(in.Kind, before, after) {
				yeses++
				world[in] = before
				if !allows() {
					t.Fatalf("%+v, %+v: %q allows what %q does not", s, q, after.Fields, before.Fields)
				}
				world[in] = after
			}
		}
	}
	if yeses < 10_000 {
		t.Errorf("only %d cases had a yes", yeses)
	}
}

// Each of these would otherwise cost a read.
func TestUsualRevocationsDoNotWiden(t *testing.T) {
	s := Settings{Active: []string{"active"}, Options: Options{Exceptions: true, Unlimited: true}}
	for _, tt := range []struct{ kind, before, after string }{
		{KindUserStatus, `{"status":"active","roles":["a"]}`, `{"status":"suspended","roles":["b"]}`},
		{KindUserStatus, `{"status":"active","roles":["a","b"]}`, `{"status":"Active","roles":["b"]}`},
		{KindUserStatus, ``, `{"status":"suspended"}`},
		{KindRole, `{"permissions":["a","b"]}`, `{"permissions":["b","a"],"name":"x"}`},
		{KindRole, `{"permissions":["crm.*"]}`, `{"permissions":["crm.leads.*","crm.read"]}`},
		{KindRole, `{"permissions":["*"],"except":["a"]}`, `{"permissions":["*"],"except":["b","a"]}`},
		{KindPlan, `{"permissions":["*"],"except":["a"]}`, `{"permissions":[]}`},
		{KindCreditConfig, `{"cost":0}`, `{"cost":1}`},
		{KindCreditConfig, `{"cost":9}`, `{"cost":10}`},
		{KindCreditBalance, `{"availableCredits":10}`, `{"availableCredits":9.5}`},
		{KindCreditBalance, `{"unlimited":true}`, `{"availableCredits":1000}`},
	} {
		if s.Widens(tt.kind, item(tt.kind, tt.before), item(tt.kind, tt.after)) {
			t.Errorf("%s widens %s", tt.after, tt.before)
		}
	}
}
