package decision

import (
	"math/rand/v2"
	"testing"
)

var absent = Item{Absent: true}

func item(json string) Item { return Item{JSON: []byte(json)} }

// states has states of each kind, with all that can tell two apart.
var states = map[string][]Item{
	KindUserStatus: {
		absent, item(`{}`), item(`{"status":"active"}`), item(`{"status":"ACTIVE","roles":["r"]}`),
		item(`{"status":"trial","roles":["r","other"]}`), item(`{"status":"gone","roles":["r"]}`),
		item(`{"status":"active","roles":["r"],"account":"a"}`), item(`{"status":"gone","account":"a"}`),
		item(`{"status":"active","roles":["r"],"account":"b"}`),
		item(`{"status":"active","roles":["r"],"account":[]}`),
	},
	KindRole: grants,
	KindPlan: grants,
	KindCreditConfig: {
		absent, item(`{}`), item(`{"cost":0}`), item(`{"cost":-1}`), item(`{"cost":"1.0"}`),
		item(`{"cost":5}`), item(`{"cost":1e2}`),
	},
	KindCreditBalance: {
		absent, item(`{}`), item(`{"availableCredits":-2}`), item(`{"availableCredits":0}`),
		item(`{"availableCredits":"5"}`), item(`{"availableCredits":1,"unlimited":true}`),
		item(`{"unlimited":true}`), item(`{"availableCredits":100,"unlimited":false}`),
	},
}

var grants = []Item{
	absent, item(`{}`), item(`{"permissions":null}`), item(`{"permissions":["a"]}`),
	item(`{"permissions":["a*"]}`), item(`{"permissions":["a**"]}`), item(`{"permissions":["*"]}`),
	item(`{"permissions":["ab","b"]}`), item(`{"permissions":["*"],"except":["a"]}`),
	item(`{"permissions":["*"],"except":["a","b"]}`), item(`{"permissions":["*"],"except":1}`),
}

// No request gets a yes from a state that does not widen, unless the earlier state gives one too.
func TestStateThatDoesNotWidenAllowsNothingNew(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(kind string) Item { return states[kind][random.IntN(len(states[kind]))] }
	yeses := 0
	for range 200_000 {
		s := Settings{Active: []string{"active", "trial"}, Options: Options{
			Payer: Payer(random.IntN(3)), FreeUnpriced: random.IntN(2) == 0, Plan: random.IntN(2) == 0,
			Exceptions: random.IntN(2) == 0, Unlimited: random.IntN(2) == 0,
		}}
		q := Question{
			Type: Type(random.IntN(4)), User: "u", Tenant: "t",
			Operation: []string{"a", "ab", "a*", "b"}[random.IntN(4)],
		}
		world := map[Input]Item{}
		allows := func() bool {
			isAllowed, _ := Allows(&q, s, func(in Input, _ bool) (Document, bool, error) {
				if _, isKnown := world[in]; !isKnown {
					world[in] = pick(in.Kind)
				}
				return world[in].document(), !world[in].Absent, nil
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
					t.Fatalf("%+v, %+v: %s allows what %s does not", s, q, after.JSON, before.JSON)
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
		if s.Widens(tt.kind, item(tt.before), item(tt.after)) {
			t.Errorf("%s widens %s", tt.after, tt.before)
		}
	}
}
