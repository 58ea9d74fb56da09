package main

import (
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

const repository = "../.."

// docs finds wrong references, mostly in Markdown pages.
type docs struct {
	targets  []string            // Makefile targets
	tests    []string            // names of tests, benchmarks, fuzz tests, and examples
	headings map[string][]string // anchors of each file that was read
	mistakes []string
}

// report adds a mistake in a line of a file.
func (d *docs) report(file string, line int, format string, args ...any) {
	name, _ := filepath.Rel(repository, file)
	d.mistakes = append(d.mistakes, fmt.Sprintf("%s:%d: ", name, line)+fmt.Sprintf(format, args...))
}

// TestDocs checks every page: links with their headings, make targets, commands with their flags,
// tests, variables, and configurations. In DESIGN.md, it also checks names from the code.
func TestDocs(t *testing.T) {
	t.Parallel()
	d := newDocs(t)
	for _, file := range files(t, ".md") {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		d.page(file, string(text))
	}
	design := filepath.Join(repository, "DESIGN.md")
	d.walkthroughs(design, readFile(t, "DESIGN.md"), declaredNames(t))
	for _, m := range d.mistakes {
		t.Error(m)
	}
}

func TestDocsIndexHasEachPage(t *testing.T) {
	t.Parallel()
	index := readFile(t, "docs/README.md")
	for _, file := range files(t, ".md") {
		page, isInManual := strings.CutPrefix(nameInRepository(file), "docs/")
		if isInManual && page != "README.md" && !strings.Contains(index, "]("+page+") |") {
			t.Errorf("docs/README.md has no row for %s", page)
		}
	}
}

// TestDocsFindsMistakes checks a page with one mistake of each kind.
func TestDocsFindsMistakes(t *testing.T) {
	t.Parallel()
	const page = `# A page
[good](../DESIGN.md#words) [gone](gone.md) [no such heading](../DESIGN.md#wards)
[here](#a-page), [again](#a-page-1), [not a heading](#a-comment), [a reference][]
[plain](http://example.com) [no host](https:///x) [good](https://example.com/x)

[a reference]: nowhere.md

# A page
Run ~make tests~, ~make test~, ~tenantry demo --tenants 3~, ~tenantry
dance~, and ~tenantry config chuck~.
~go test -run TestNobodyWroteThis ./rpc~, ~TENANTRY_LISTEN_RCP=x~
~~~console
# A comment
$ bin/tenantry get 123 role admin \
    --sever http://x | jq .
$ make build && tenantry watch-it
~~~
~~~yaml
redis: {addresses: ["redis:6379"], tls: {enabled: true, ca: not-here.pem}}
origin:
  timeout: 2 x
~~~
~~~yaml
# my-values.yaml
config: {limits: {node_bite: 1GiB}}
tls: {secret: x}
~~~
`
	d, file := newDocs(t), filepath.Join(repository, "docs", "page.md")
	d.page(file, strings.ReplaceAll(page, "~", "`"))
	want := []string{
		"docs/page.md:2: no file docs/gone.md",
		"docs/page.md:2: no heading #wards in DESIGN.md",
		"docs/page.md:3: no heading #a-comment in docs/page.md",
		"docs/page.md:4: http://example.com is not an https URL",
		"docs/page.md:4: https:///x is not an https URL",
		"docs/page.md:6: no file docs/nowhere.md",
		"docs/page.md:9: no make target tests",
		"docs/page.md:9: no command tenantry dance",
		"docs/page.md:10: no command tenantry config chuck",
		"docs/page.md:11: no test TestNobodyWroteThis",
		"docs/page.md:11: no variable TENANTRY_LISTEN_RCP",
		"docs/page.md:14: no flag --sever in tenantry get 123 role admin --sever http://x",
		"docs/page.md:16: no command tenantry watch-it",
		`docs/page.md:21: origin.timeout: "2 x" is not a duration such as 200ms, 4s or 15m`,
		"docs/page.md:25: limits.node_bite: unknown key",
	}
	for i, m := range d.mistakes {
		d.mistakes[i], _, _ = strings.Cut(m, "; ")
	}
	if diff := cmp.Diff(want, d.mistakes); diff != "" {
		t.Errorf("mistakes (-want +got):\n%s", diff)
	}
}

func newDocs(t *testing.T) *docs {
	t.Helper()
	d := &docs{headings: make(map[string][]string)}
	makefile, err := os.ReadFile(filepath.Join(repository, "Makefile"))
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`(?m)^([a-z0-9-]+):`).FindAllStringSubmatch(string(makefile),
		-1) {
		d.targets = append(d.targets, m[1])
	}
	function := regexp.MustCompile(`(?m)^func ((?:Test|Benchmark|Fuzz|Example)\w*)\(`)
	for _, file := range files(t, "_test.go") {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range function.FindAllStringSubmatch(string(text), -1) {
			d.tests = append(d.tests, m[1])
		}
	}
	return d
}

// files returns the files of the repository whose names have a suffix.
func files(t *testing.T, suffix string) (all []string) {
	t.Helper()
	err := filepath.WalkDir(repository, func(path string, e fs.DirEntry, err error) error {
		name := e.Name()
		switch {
		case err != nil:
			return err
		case e.IsDir() && path != repository &&
			(name == "node_modules" || name == "bin" || name == "dist" || strings.HasPrefix(name, ".")):
			return fs.SkipDir
		case !e.IsDir() && strings.HasSuffix(name, suffix):
			all = append(all, path)
		}
		return nil
	})
	if err != nil || len(all) == 0 {
		t.Fatal("no files", err)
	}
	return all
}

var (
	fence = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```$")
	span  = regexp.MustCompile("`([^`]+)`")
	// A link in a text, or the address of one below it.
	address = regexp.MustCompile(`(?m)\]\(([^)\s]+)\)|^\[[^\]]+\]: (\S+)$`)
)

// matches yields the line and the groups of each match.
func matches(r *regexp.Regexp, text string) iter.Seq2[int, []string] {
	return func(yield func(int, []string) bool) {
		for _, at := range r.FindAllStringIndex(text, -1) {
			groups := r.FindStringSubmatch(text[at[0]:at[1]])
			if !yield(1+strings.Count(text[:at[0]], "\n"), groups) {
				return
			}
		}
	}
}

// page checks a Markdown page.
func (d *docs) page(file, text string) {
	d.headings[file] = headings(text)
	prose := withoutBlocks(text)
	for line, m := range matches(address, prose) {
		d.link(file, line, m[1]+m[2])
	}
	for line, m := range matches(span, prose) {
		d.code(file, line, strings.ReplaceAll(m[1], "\n", " "))
	}
	for line, m := range matches(fence, text) {
		if m[1] == "yaml" {
			d.configuration(file, line, m[2])
		}
		for code := range strings.Lines(strings.ReplaceAll(m[2], "\\\n", "\v")) {
			d.code(file, line+1, strings.ReplaceAll(strings.TrimSpace(code), "\v", " "))
			line += 1 + strings.Count(code, "\v")
		}
	}
}

// withoutBlocks empties the fenced blocks of a page. The other lines keep their numbers.
func withoutBlocks(text string) string {
	return fence.ReplaceAllStringFunc(text, func(block string) string {
		return strings.Repeat("\n", strings.Count(block, "\n"))
	})
}

// link checks a link of a page.
func (d *docs) link(file string, line int, to string) {
	if strings.Contains(to, ":") {
		if u, err := url.Parse(to); err != nil || u.Scheme != "https" || u.Host == "" {
			d.report(file, line, "%s is not an https URL", to)
		}
		return
	}
	path, heading, _ := strings.Cut(to, "#")
	target := file
	if path != "" {
		target = filepath.Join(filepath.Dir(file), path)
	}
	d.target(file, line, target, heading)
}

// target checks that the target of a link exists, with its heading if it has one.
func (d *docs) target(file string, line int, target, heading string) {
	name, _ := filepath.Rel(repository, target)
	if _, ok := d.headings[target]; !ok {
		if _, err := os.Stat(target); err != nil {
			d.report(file, line, "no file %s", name)
			return
		}
		text, _ := os.ReadFile(target) // fails for a folder, which has no headings
		d.headings[target] = headings(string(text))
	}
	if heading != "" && !slices.Contains(d.headings[target], heading) {
		d.report(file, line, "no heading #%s in %s", heading, name)
	}
}

// headings returns the anchors of a page's headings, built by GitHub's rules.
func headings(text string) (all []string) {
	dropped := regexp.MustCompile(`\]\([^)]*\)|[^\p{L}\p{M}\p{N}\p{Pc} -]`)
	count := make(map[string]int)
	for _, m := range matches(regexp.MustCompile(`(?m)^#{1,6} +(.*?)[ #]*$`), withoutBlocks(text)) {
		anchor := strings.ReplaceAll(dropped.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-")
		if count[anchor]++; count[anchor] > 1 {
			anchor += fmt.Sprintf("-%d", count[anchor]-1)
		}
		all = append(all, anchor)
	}
	return all
}

// configuration checks a YAML block if it is a configuration. In it, "…" stands for a secret.
func (d *docs) configuration(file string, line int, text string) {
	var sections map[string]any
	if err := yaml.Unmarshal([]byte(text), &sections); err != nil {
		d.report(file, line, "%v", err)
	}
	if strings.HasPrefix(text, "# my-values.yaml") { // values of the chart, with a configuration
		sections, _ = sections["config"].(map[string]any)
		data, _ := yaml.Marshal(sections)
		text = string(data)
	}
	isSection := func(key strictyaml.Key) bool {
		name, _, _ := strings.Cut(key.Path, ".")
		return sections[name] != nil
	}
	_, isKindsFile := sections["kinds"].([]any)
	keys := slices.Collect(strictyaml.Keys(config.Default()))
	if isKindsFile || text[0] == ' ' || !slices.ContainsFunc(keys, isSection) {
		return
	}
	text = strings.Repeat("\n", line) + strings.ReplaceAll(text, "…", strings.Repeat("A", 43)+"=")
	name, _ := filepath.Rel(repository, file)
	d.mistakes = append(d.mistakes, configMistakes(name, []byte(text))...)
}

// platformVariables returns the variables that examples may name.
func platformVariables() []string {
	return []string{"DATABASE_URL=postgres://db/app", "REDIS_URL=redis://bus"}
}

// configMistakes returns the mistakes in a configuration. The files that it names need not exist.
func configMistakes(name string, data []byte) (all []string) {
	_, err := config.Options{IsDraft: true}.Parse(name, data, platformVariables())
	if problems, ok := errors.AsType[*strictyaml.ProblemsError](err); ok {
		for _, p := range problems.All {
			if !strings.Contains(p.Text, "no such file") {
				all = append(all, p.String())
			}
		}
	}
	return all
}

// code checks the commands, tests, and variables in a line of code.
func (d *docs) code(file string, number int, line string) {
	wrong := func(format string, args ...any) { d.report(file, number, format, args...) }
	for _, name := range regexp.MustCompile(`\b(?:Test|Benchmark|Fuzz)[A-Z]\w+`).FindAllString(line,
		-1) {
		begins := func(test string) bool { return strings.HasPrefix(test, name) }
		if strings.Contains(line, "go test") && !slices.ContainsFunc(d.tests, begins) {
			wrong("no test %s", name)
		}
	}
	for _, name := range regexp.MustCompile(`\bTENANTRY_[A-Z_]*[A-Z]\b`).FindAllString(line, -1) {
		if !isVariable(name) {
			wrong("no variable %s", name)
		}
	}
	line, _, _ = strings.Cut(line, " #")
	separator := regexp.MustCompile(`\s*(?:&&|[|;&]|[$<]\(|\)\s*$)\s*`)
	for _, command := range separator.Split(strings.TrimPrefix(line, "$ "), -1) {
		words := strings.Fields(command)
		for len(words) > 0 && strings.Contains(words[0], "=") { // skip leading variables
			words = words[1:]
		}
		if len(words) < 2 {
			continue
		}
		switch filepath.Base(words[0]) {
		case "make":
			if !slices.Contains(d.targets, words[1]) {
				wrong("no make target %s", words[1])
			}
		case "tenantry":
			checkUsage(words[1:], wrong)
		}
	}
}

func isVariable(name string) bool {
	for leaf := range strictyaml.Keys(config.Default()) {
		if config.Variable(leaf.Path) == name {
			return true
		}
	}
	ofClients := []string{
		"TENANTRY_SERVER", "TENANTRY_NODES", "TENANTRY_TOKEN", "TENANTRY_CA", "TENANTRY_URL",
	}
	return slices.Contains(ofClients, name)
}

// checkUsage checks that the command and its flags exist.
func checkUsage(words []string, wrong func(string, ...any)) {
	if strings.ToUpper(words[0]) == words[0] || strings.HasPrefix(words[0], "-") { // a placeholder
		return
	}
	root := rootCommand(environment{})
	root.InitDefaultCompletionCmd()
	c, rest, err := root.Find(words)
	if err != nil || c.HasSubCommands() && len(rest) > 0 && !strings.HasPrefix(rest[0], "-") {
		wrong("no command tenantry %s", strings.Join(words, " "))
		return
	}
	for _, word := range rest {
		name, _, _ := strings.Cut(strings.Trim(word, "[]"), "=")
		if !hasFlag(c, name) {
			wrong("no flag %s in tenantry %s", name, strings.Join(words, " "))
		}
	}
}

// hasFlag reports whether the command has the flag. A word that is not a flag counts as one.
func hasFlag(c *cobra.Command, word string) bool {
	c.InitDefaultHelpFlag()
	if name, ok := strings.CutPrefix(word, "--"); ok {
		return c.Flags().Lookup(name) != nil
	}
	if name, ok := strings.CutPrefix(word, "-"); ok && len(name) == 1 {
		return c.Flags().ShorthandLookup(name) != nil
	}
	return true
}
