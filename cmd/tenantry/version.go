package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// release is the release that this source belongs to, or leads to. A checkout may have no tag.
const release = "0.9.0"

// The linker sets both (make build). Read them with thisBuild.
var version, commit string //nolint:gochecknoglobals // as above

// build identifies the source of a binary.
type build struct{ version, commit string }

func thisBuild() build {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = new(debug.BuildInfo)
	}
	return build{version, commit}.complete(info)
}

// complete fills empty fields from the information that the go command records. "go install"
// records only the module's version. Without a tag, that version ends with the commit.
func (b build) complete(info *debug.BuildInfo) build {
	if info.Main.Version != "(devel)" {
		b.version = cmp.Or(b.version, info.Main.Version)
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			b.commit = cmp.Or(b.commit, s.Value)
		}
	}
	if m := regexp.MustCompile(`\d{14}-([0-9a-f]{12})$`).FindStringSubmatch(b.version); m != nil {
		b.commit = cmp.Or(b.commit, m[1])
	}
	return build{cmp.Or(b.version, "dev"), cmp.Or(b.commit, "unknown")}
}

// line returns the output of "tenantry version". Scripts may take its second word.
func (b build) line() string {
	return fmt.Sprintf("tenantry %s (release %s)", b.version, release)
}

func versionCommand() *cobra.Command {
	var output string
	c := &cobra.Command{
		Use: "version", Short: "Print the version", Example: "  tenantry version -o json",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := checkOutput(output); err != nil {
				return err
			}
			b := thisBuild()
			if output == "json" {
				return printJSON(c.OutOrStdout(), map[string]string{
					"version": b.version, "commit": b.commit, "goVersion": runtime.Version(),
					"platform": runtime.GOOS + "/" + runtime.GOARCH, "release": release,
				})
			}
			fmt.Fprintln(c.OutOrStdout(), b.line())
			return nil
		},
	}
	registerOutput(c, &output)
	return c
}

// commandName returns the word that runs the binary at path in a shell: its name if PATH leads to
// the same file, and otherwise the path.
func commandName(path string) string {
	if found, err := exec.LookPath(filepath.Base(path)); err == nil {
		a, _ := os.Stat(found) // SameFile is false for nil
		b, _ := os.Stat(path)  //nolint:gosec // the path of this program
		if os.SameFile(a, b) {
			path = filepath.Base(path)
		}
	}
	if regexp.MustCompile(`^[\w./-]+$`).MatchString(path) {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}
