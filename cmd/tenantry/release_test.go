package main

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestNoUnpublishedAddress checks that no file sends a reader to an address of this project,
// because nothing is published there. Import paths have no scheme, and do not count.
func TestNoUnpublishedAddress(t *testing.T) {
	t.Parallel()
	unpublished := regexp.MustCompile(
		`(?:https?://(?:pkg\.go\.dev/)?github\.com|ghcr\.io)/tenantry\S*`)
	// The chart refuses this name, and a release would push its image there.
	const image = "ghcr.io/tenantry/tenantry"
	allowed := map[string]string{
		"deploy/chart/templates/_checks.tpl": image + `"`,
		".goreleaser.yaml":                   image + "]",
	}
	for _, path := range files(t, "") {
		name := nameInRepository(path)
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		// This setting of git replaces the address with the reader's own.
		text := strings.ReplaceAll(readFile(t, name), ".insteadOf https://", "")
		for line, m := range matches(unpublished, text) {
			if m[0] != allowed[name] {
				t.Errorf("%s:%d: nothing is published at %s", name, line, m[0])
			}
		}
	}
}

// TestDeployNamesPages checks the pages and headings that the files below deploy name.
func TestDeployNamesPages(t *testing.T) {
	t.Parallel()
	d := &docs{headings: make(map[string][]string)}
	page := regexp.MustCompile(`\b(docs/[\w-]+\.md)(?:#([\w-]+))?`)
	for _, path := range files(t, "") {
		name := nameInRepository(path)
		if !strings.HasPrefix(name, "deploy/") {
			continue
		}
		for line, m := range matches(page, readFile(t, name)) {
			d.target(path, line, filepath.Join(repository, m[1]), m[2])
		}
	}
	for _, m := range d.mistakes {
		t.Error(m)
	}
	const manual = "{src: docs/*.md, dst: /usr/share/doc/tenantry/docs/}"
	if !strings.Contains(readFile(t, ".goreleaser.yaml"), manual) {
		t.Error("the packages lack the pages that the systemd unit names")
	}
}

// TestReleaseVersion checks that each file with the version of the release has the chart's.
func TestReleaseVersion(t *testing.T) {
	t.Parallel()
	const library = `"name": "@tenantry/client",\s+"version": "(.*)"`
	chart := regexp.MustCompile(`(?m)^version: (\S+)`).FindStringSubmatch(
		readFile(t, "deploy/chart/Chart.yaml"))
	if chart == nil {
		t.Fatal("the chart has no version")
	}
	for name, pattern := range map[string]string{
		"CHANGELOG.md":                              `\A(?s:.*?)\n## (\S+)`,
		"cmd/tenantry/version.go":                   `const release = "(.*)"`,
		"deploy/examples/hono/package-lock.json":    library,
		"deploy/chart/Chart.yaml":                   `appVersion: (\S+)`,
		"deploy/examples/express/package-lock.json": library,
		"docs/install.md":                           `tag: ([\d.]+)`,
		"rpc/client-py/pyproject.toml":              `(?m)^version = "(.*)"`,
		"rpc/client-ts/package-lock.json":           library,
		"rpc/client-ts/package.json":                library,
	} {
		all := regexp.MustCompile(pattern).FindAllStringSubmatch(readFile(t, name), -1)
		if len(all) == 0 {
			t.Errorf("%s has no version", name)
		}
		for _, m := range all {
			if m[1] != chart[1] {
				t.Errorf("%s has the version %s, want %s", name, m[1], chart[1])
			}
		}
	}
}

// nameInRepository converts a path from [files] to a name for [readFile].
func nameInRepository(path string) string {
	return strings.TrimPrefix(filepath.ToSlash(path), repository+"/")
}
