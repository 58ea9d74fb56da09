package nodetest

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

// binary returns the path of the command tenantry.
var binary func(testing.TB) (string, error) //nolint:gochecknoglobals // all tests share one build

// Main runs the tests of a package, and then removes the binary that they have built.
func Main(m postgrestest.Runner) {
	folder, err := os.MkdirTemp("", "tenantry-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(folder)
	built := sync.OnceValues(func() (string, error) { return Build(folder, raceEnabled) })
	binary = func(testing.TB) (string, error) { return built() }
	m.Run()
}

// UseTestBinary takes the place of [Main] in the package of the command, and saves the build. Under
// the name tenantry, the test binary runs main, which must not return.
func UseTestBinary(main func()) {
	if filepath.Base(os.Args[0]) == "tenantry" {
		main()
	}
	binary = func(tb testing.TB) (string, error) {
		self, err := os.Executable()
		if err != nil {
			return "", err
		}
		link := filepath.Join(tb.TempDir(), "tenantry")
		return link, os.Symlink(cmp.Or(os.Getenv("NODE_BINARY"), self), link)
	}
}

// Build builds the command tenantry into a folder, unless NODE_BINARY names it.
func Build(folder string, withRace bool) (path string, err error) {
	if path = os.Getenv("NODE_BINARY"); path != "" {
		return path, nil
	}
	const command = "github.com/tenantry/tenantry/cmd/tenantry"
	path = filepath.Join(folder, "tenantry")
	race := fmt.Sprint("-race=", withRace)
	_, err = runGo(withRace, "build", race, "-buildvcs=false", "-ldflags=-w", "-o", path, command)
	if err != nil {
		return "", err
	}
	// "go test" reuses a result until a file changes that the test has looked at.
	sources, err := runGo(withRace, "list", "-deps", "-f",
		"{{with .Module}}{{if .Main}}{{$.Dir}}{{end}}{{end}}", command)
	for source := range strings.Lines(sources) {
		_, _ = os.ReadDir(strings.TrimSpace(source))
	}
	return path, err
}

// RunGo runs the go command, and returns its output. As in a release, cgo is off, unless the race
// detector needs it.
func RunGo(args ...string) (string, error) { return runGo(raceEnabled, args...) }

func runGo(withRace bool, args ...string) (string, error) {
	c := exec.Command("go", args...)
	if !withRace {
		c.Env = append(os.Environ(), "CGO_ENABLED=0")
	}
	out, err := c.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("go %s: %w\n%s", args[0], err, exit.Stderr)
	}
	return string(out), err
}

// Binary returns the path of the command tenantry. It needs [Main] or [UseTestBinary].
func Binary(tb testing.TB) string {
	tb.Helper()
	path, err := binary(tb)
	if err != nil {
		tb.Fatal(err)
	}
	return path
}

// Command prepares a run of the command tenantry. A data race in it fails the test.
func Command(tb testing.TB, args ...string) *exec.Cmd {
	tb.Helper()
	c := exec.Command(Binary(tb), args...)
	WatchRaces(tb, c)
	return c
}
