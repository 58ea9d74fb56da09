package main

import (
	"os/exec"
	"runtime/debug"
	"testing"
)

func TestBuildInformation(t *testing.T) {
	t.Parallel()
	const untagged = "v1.2.4-0.20260102030405-0123456789ab"
	for name, c := range map[string]struct {
		linked           build
		module, revision string
		want             build
	}{
		"make build":           {build{"v2", "abc"}, untagged, "def", build{"v2", "abc"}},
		"go install, a tag":    {module: "v1.2.3", want: build{"v1.2.3", "unknown"}},
		"go install, a commit": {module: untagged, want: build{untagged, "0123456789ab"}},
		"go build":             {module: untagged, revision: "def", want: build{untagged, "def"}},
		"go run":               {module: "(devel)", want: build{"dev", "unknown"}},
		"no information":       {want: build{"dev", "unknown"}},
	} {
		got := c.linked.complete(&debug.BuildInfo{
			Main:     debug.Module{Version: c.module},
			Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: c.revision}},
		})
		if got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestVersionFlag(t *testing.T) {
	t.Parallel()
	tenantry("", "--version").expect(t, 0, "tenantry dev (release "+release+")\n", "")
}

func TestCommandName(t *testing.T) {
	t.Parallel()
	installed, err := exec.LookPath("sh")
	if err != nil {
		t.Fatal(err)
	}
	other := file(t, "sh", "")
	for path, want := range map[string]string{
		"sh": "sh", installed: "sh", other: other, "bin/tenantry": "bin/tenantry",
		"./tenantry": "./tenantry", "/Jo's tools/tenantry": `'/Jo'\''s tools/tenantry'`,
	} {
		if got := commandName(path); got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}
