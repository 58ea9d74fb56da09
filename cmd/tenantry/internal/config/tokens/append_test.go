package tokens

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func newToken(name string) *Token {
	_, hash := Generate()
	return &Token{Name: name, SHA256: hash, Tenants: []string{"123", "acme-*"}, Scope: "read"}
}

func TestAppendKeepsTheText(t *testing.T) {
	const first = "{name: a, sha256: " + hashA + ", tenants: [a]}"
	entry := newToken("b")
	entry.SHA256 = hashB
	added := "- name: b\n_  sha256: " + hashB + "\n_  tenants: [\"123\", acme-*]\n_  scope: read\n"
	for _, test := range []struct{ name, old, want string }{
		{"new file", "", "tokens:\n  " + strings.ReplaceAll(added, "_", "  ")},
		{"comments only", "# nobody yet",
			"# nobody yet\ntokens:\n  " + strings.ReplaceAll(added, "_", "  ")},
		{"empty list", "# tokens: []\ntokens: [] # nobody\n",
			"# tokens: []\ntokens: # nobody\n  " + strings.ReplaceAll(added, "_", "  ")},
		{"list", "tokens:\n\n  # The first.\n  - " + first + " # a\n  # The end.\n",
			"tokens:\n\n  # The first.\n  - " + first + " # a\n  # The end.\n  " +
				strings.ReplaceAll(added, "_", "  ")},
		{"without indentation", "tokens:\n- " + first, "tokens:\n- " + first + "\n" +
			strings.ReplaceAll(added, "_", "")},
	} {
		t.Run(test.name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "tokens.yaml")
			if err := os.WriteFile(file, []byte(test.old), 0o640); err != nil {
				t.Fatal(err)
			}
			link := file + ".link"
			if err := errors.Join(os.Symlink(file, link), Append(link, entry)); err != nil {
				t.Fatal(err)
			}
			text, err := os.ReadFile(file)
			if diff := cmp.Diff(test.want, string(text)); diff != "" || err != nil {
				t.Error(err, diff)
			}
			if stat, err := os.Stat(file); err != nil || stat.Mode() != 0o640 {
				t.Error(err, stat.Mode())
			}
		})
	}
}

func TestAppendRefuses(t *testing.T) {
	for _, test := range []struct{ name, old, want string }{
		{"duplicate name", "tokens:\n- {name: b, sha256: " + hashA + ", tenants: [a]}\n",
			"already has a token named b"},
		{"mistake", "tokens:\n- {name: a}\n", "tokens.yaml:2: tokens[0].sha256: is missing"},
		{"list in brackets", "tokens: [{name: a, sha256: " + hashA + ", tenants: [a]}]\n",
			"begin each token on a new line with a dash"},
	} {
		t.Run(test.name, func(t *testing.T) {
			folder := t.TempDir()
			file := filepath.Join(folder, "tokens.yaml")
			if err := os.WriteFile(file, []byte(test.old), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := Append(file, newToken("b")); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v, want %q", err, test.want)
			}
			text, err := os.ReadFile(file)
			if string(text) != test.old || err != nil {
				t.Errorf("the file changed: %s, %v", text, err)
			}
			if left, err := os.ReadDir(folder); len(left) != 1 || err != nil {
				t.Error("files remain:", left, err)
			}
		})
	}
	if err := Append(filepath.Join(t.TempDir(), "none", "tokens.yaml"), newToken("b")); err == nil {
		t.Error("a missing folder is accepted")
	}
}

// TestConcurrentAppends loses no token: a command that finds another one at work fails.
func TestConcurrentAppends(t *testing.T) {
	file := filepath.Join(t.TempDir(), "tokens.yaml")
	var mu sync.Mutex
	var added []string
	var all sync.WaitGroup
	for name := range strings.SplitSeq("abcdefgh", "") {
		all.Go(func() {
			if err := Append(file, newToken(name)); err == nil {
				mu.Lock()
				added = append(added, name)
				mu.Unlock()
			} else if !strings.Contains(err.Error(), "another command changes") {
				t.Error(err)
			}
		})
	}
	all.Wait()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	f, err := Parse(file, text)
	if err != nil || len(f.Tokens) != len(added) {
		t.Errorf("added %v, got %v, %s", added, err, text)
	}
	if stat, err := os.Stat(file); err != nil || stat.Mode() != 0o600 {
		t.Error(err, stat.Mode())
	}
}
