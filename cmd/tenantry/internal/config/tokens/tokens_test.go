package tokens

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

const (
	hashA = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"
	hashB = "60303ae22b998861bce3b28f33eec1be758a213c86c93c076dbe9f558c11c752"
)

func TestParse(t *testing.T) {
	got, err := Parse("tokens.yaml", []byte(`
tokens:
  - name: crm-backend
    sha256: `+hashA+`
    tenants: [123, "acme-*"]
  - {name: ops, sha256: "`+hashB+`", tenants: ["*"], scope: admin, expires: 2027-06-30T00:00:00Z}
`))
	end := time.Date(2027, 6, 30, 0, 0, 0, 0, time.UTC)
	want := &File{Tokens: []Token{
		{Name: "crm-backend", SHA256: hashA, Tenants: []string{"123", "acme-*"}, Scope: "read"},
		{Name: "ops", SHA256: hashB, Tenants: []string{"*"}, Scope: "admin", Expires: &Time{end}},
	}}
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Fatal(err, diff)
	}
	if ops := &got.Tokens[1]; ops.Expired(end.Add(-1)) || !ops.Expired(end) {
		t.Error("a token must be valid until it expires, and no longer")
	}
	if got.Tokens[0].Expired(end) {
		t.Error("a token without expires expired")
	}
}

func TestMistakes(t *testing.T) {
	const good = "{name: a, sha256: " + hashA + ", tenants: [a]}"
	for _, test := range []struct{ name, text, want string }{
		{"empty file", "", "tokens.yaml: tokens: is missing"},
		{"no tokens", "tokens:\n", "tokens.yaml:1: tokens: has no value"},
		{"unknown key",
			"tokens:\n- " + good + "\n- {name: b, sha256: " + hashB + ", tenants: [b], scpoe: read}\n",
			"tokens.yaml:3: tokens[1].scpoe: unknown key"},
		{"several", "tokens:\n- name: ''\n  tenants: []\n  expires: tomorrow\n  scope: write\n",
			"tokens.yaml:2: tokens[0].name: is missing\n" +
				"tokens.yaml:2: tokens[0].sha256: is missing\n" +
				"tokens.yaml:3: tokens[0].tenants: names no tenant\n" +
				"tokens.yaml:4: tokens[0].expires: \"tomorrow\" is not a time\n" +
				"tokens.yaml:5: tokens[0].scope: \"write\" is not one of read, admin"},
		{"duplicates", "tokens:\n- " + good + "\n- " + good + "\n",
			"tokens.yaml:3: tokens[1].name: is a duplicate of tokens.yaml:2\n" +
				"tokens.yaml:3: tokens[1].sha256: is a duplicate of tokens.yaml:2"},
		{"plain token", "tokens:\n- {name: a, sha256: secret, tenants: [a]}\n",
			"tokens.yaml:2: tokens[0].sha256: is not a SHA-256"},
		{"too short", "tokens:\n- {name: a, sha256: " + hashA[2:] + ", tenants: [a]}\n",
			"tokens.yaml:2: tokens[0].sha256: is not a SHA-256"},
		{"pattern", "tokens:\n- name: a\n  sha256: " + hashA + "\n  tenants:\n  - a\n  - '*b'\n",
			"tokens.yaml:6: tokens[0].tenants[1]: \"*b\" is neither"},
		{"control character", "tokens:\n- {name: \"a\\nb\", sha256: " + hashA + ", tenants: [a]}\n",
			`tokens.yaml:2: tokens[0].name: "a\nb" is not a name`},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, err := Parse("tokens.yaml", []byte(test.text))
			if err == nil {
				t.Fatal("accepted")
			}
			got := strings.Split(err.Error(), "\n")
			want := strings.Split(test.want, "\n")
			if len(got) != len(want) {
				t.Fatalf("got %d problems:\n%v", len(got), err)
			}
			for i := range want {
				if !strings.HasPrefix(got[i], want[i]) {
					t.Errorf("got  %s\nwant %s", got[i], want[i])
				}
			}
			if strings.Contains(err.Error(), "secret") {
				t.Errorf("shows the token: %v", err)
			}
		})
	}
}

func TestGeneratedEntryIsValid(t *testing.T) {
	token, hash := Generate()
	other, _ := Generate()
	if token == other || len(token) < 32 {
		t.Errorf("weak token %s", token)
	}
	end := Time{time.Date(2027, 6, 30, 0, 0, 0, 0, time.UTC)}
	want := Token{
		Name: "a", SHA256: hash, Tenants: []string{"123", "b-*"}, Scope: "admin", Expires: &end,
	}
	var entry strings.Builder
	if err := strictyaml.Encode(&entry, &want, false); err != nil {
		t.Fatal(err)
	}
	text := "tokens:\n  - " + strings.ReplaceAll(strings.TrimSpace(entry.String()), "\n", "\n    ")
	file, err := Parse("new", []byte(text))
	if err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}
	if diff := cmp.Diff(want, file.Tokens[0]); diff != "" {
		t.Error(diff, text)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("tokens:\n- {name: a, sha256: " + hashA +
		", tenants: [a, 'b*'], expires: 2027-06-30T00:00:00Z}")
	f.Add("tokens: [{}, {name: [], sha256: {}, tenants: a}]")
	f.Fuzz(func(t *testing.T, text string) {
		file, err := Parse("fuzz", []byte(text))
		if (file == nil) == (err == nil) {
			t.Fatal(file, err)
		}
		names := map[string]bool{}
		for i := 0; err == nil && i < len(file.Tokens); i++ {
			token := &file.Tokens[i]
			if names[token.Name] || len(token.SHA256) != 64 || len(token.Tenants) == 0 {
				t.Errorf("accepted %+v", token)
			}
			names[token.Name] = true
		}
	})
}
