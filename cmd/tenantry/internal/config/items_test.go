package config_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

const (
	withOverride = "origin: {postgres: {url: 'postgres://a@localhost/app'}}\n" +
		"kinds:\n  preset: %s\n  overrides:\n    %s"
	anyQuery   = "postgres: {query: 'select 1 as tenant, 2 as key'"
	withTables = "{" + anyQuery + ", tables: {t: {}}}}"
)

// describeKinds returns the error of a configuration, or its kinds and decisions.
func describeKinds(preset, override string) string {
	c, err := config.Options{}.Parse("t.yaml", fmt.Appendf(nil, withOverride, preset, override), nil)
	if err != nil {
		return err.Error()
	}
	set, _ := c.Kinds.Set()
	var all []string
	for _, k := range set.Kinds() {
		all = append(all, k.Name())
		if k.HasItems() {
			all = append(all, fmt.Sprintf("%s #%x", k.Cache().Items.Values, k.Cache().Definition))
		}
	}
	return fmt.Sprintf("%v topics%v %+v %v", all, set.Topics(), c.Decisions,
		append(set.Warnings(), c.DecisionWarnings(set)...))
}

func TestItems(t *testing.T) {
	const at = "t.yaml:5: kinds.overrides."
	for _, preset := range []string{"crm", "crm-events", "crm-live", "saas", "postgres"} {
		for override, want := range map[string]string{
			"role: {items: {no: {permissions: [a.b]}}}":        `map[no:{"permissions":["a.b"]`,
			"credit-config: {items: {a.b: {creditCost: 0.1}}}": `map[a.b:{"cost":0.1}]`,
			"new: {items: {7: {a: '', b: null, c: 007}}}":      `{"a":"","b":null,"c":"007"}`,
			"new: {items: {7: {a: 123456789012345678901.50}}}": `:123456789012345678901.50}`,
			"new: {key_case: lower, items: {A: {}}}":           "map[a:{}]",

			"role: {items: {a: {permissions: ['*:*']}}}":        "t.yaml:5: kind role: the permission",
			"role: {items: {a: {permissions: [], name: A}}}":    `the field "name" has no effect`,
			"role: {items: {a: {}}}":                            "write a document such as {permissions:",
			"role: {items: {a: {permissions: '*'}}}":            at + "role.items.a: ",
			"role: {items: {a: [x]}}":                           at + "role.items.a: is not a document",
			"roles: {items: {}}":                                at + "roles: is not a kind",
			"credit-config: {items: {a.*: {creditCost: 1}}}":    "has a star",
			"role: {items: [a]}":                                at + "role.items: is a list",
			"role: {items: {a: {permissions: [], excpt: [x]}}}": at + "role.items.a.excpt: has no effect",
			"role: {items: {a: {permissions: [], except: x}}}":  "t.yaml:5: ",
			"role: {items: {}, " + anyQuery + "}}":              at + "role.items: cannot stand beside",
			"credit-config: {items: {a: {cost: 1}}}":            "such as {creditCost:",
			"credit-config: {items: {a: {creditCost: two}}}":    "t.yaml:5: ",
			"new: {key_case: lower, items: {A: {}, a: {}}}":     "another spelling",
			"role: {items: {a: {permissions: ['a, b']}}}":       "has a comma",

			"user-status: {items: {}}\ngateway: {membership: data}": "user-status has items at t.yaml:5",
		} {
			if got := describeKinds(preset, override); !strings.Contains(got, want) {
				t.Errorf("%s, %s\n got %s\nwant %s", preset, override, got, want)
			}
		}
	}
}

func TestItemsAreInTheDefinition(t *testing.T) {
	definition := func(items string) string {
		_, rest, _ := strings.Cut(describeKinds("postgres", "new: {items: "+items+"}"), "#")
		return rest
	}
	first := definition("{a: {x: 1, y: 2}, b: {}}")
	if first != definition("{b: {}, a: {y: 2, x: 1}}") ||
		first == definition("{a: {x: 1, y: 3}, b: {}}") {
		t.Error("the definition must follow the documents, and not their order")
	}
}

func TestPollOfPresets(t *testing.T) {
	for _, c := range []struct{ preset, keys, want string }{
		{"postgres", "", "250ms true"},
		{"postgres", "poll: 20ms", "20ms false"},
		{"postgres", "poll: 250ms", "250ms false"},
		{"postgres", "relaxed_proofs: false", "250ms false"},
		{"postgres", "poll: 1s, relaxed_proofs: true", "1s true"},
		{"saas", "", "20ms false"},
	} {
		text := fmt.Sprintf(withOverride, c.preset, "user-status: "+withTables)
		text = strings.Replace(text, "/app'}", "/app', "+c.keys+"}, url: 'http://localhost'", 1)
		cfg, err := config.Options{}.Parse("t.yaml", []byte(text), nil)
		if err != nil {
			t.Fatal(err)
		}
		pace := cfg.Origin.Postgres
		if got := fmt.Sprint(pace.Poll, pace.RelaxedProofs); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestPresetPostgres(t *testing.T) {
	for override, want := range map[string]string{
		"user-status: " + withTables: "[user-status] topics[] " +
			"{Payer:tenant Unpriced:free Plan:false Unlimited:true ConfirmNo:true} [no kind role",
		"plan: " + withTables + "\ndecisions: {confirm_no: false, payer: user}": "[plan] topics[] " +
			"{Payer:user Unpriced:free Plan:true Unlimited:true ConfirmNo:false} []",
		"role: {origin: {list: '/{tenant}'}, topics: [{name: roles}]}": "[role] topics[roles]",
		"user: {ttl: 1m, " + anyQuery + "}}":                           "[user]",

		"user: {" + anyQuery + "}}":    "t.yaml:5: kinds.overrides.user.postgres.tables: is missing",
		"role: {" + anyQuery + "}}":    "tenantry postgres tables",
		"role: {ttl: 1m}":              "t.yaml:5: kinds.overrides.role: has no postgres.query",
		"role: {enabled: false}":       "describes no kind",
		"credit-config: " + withTables: "no credit-balance pays them",

		"role: {items: {}}\ndecisions: {unpriced: deny}": "no operation has a cost",
	} {
		if got := describeKinds("postgres", override); !strings.Contains(got, want) {
			t.Errorf("%s\n got %s\nwant %s", override, got, want)
		}
	}
}

func TestIgnoredInputsAreNoted(t *testing.T) {
	for override, want := range map[string]string{
		"paln: {items: {}}":           "decisions ignore the kind paln",
		"credit-confg: {items: {}}":   "name it credit-config",
		"credit-balance: {items: {}}": "each operation is free",
	} {
		if got := describeKinds("postgres", override); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", override, got, want)
		}
	}
}
