package testbed

import (
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
)

func TestCgroupGetsItsQuota(t *testing.T) {
	for _, c := range []struct {
		name, own           string
		files               map[string]string
		parent, file, quota string // no parent: an error
	}{{
		name: "version 1", own: "3:cpuset:/other\n2:cpu,cpuacct:/job\n0::/\n",
		files:  map[string]string{"cpu/job/tasks": ""},
		parent: "cpu/job", file: "cpu.cfs_quota_us", quota: "25000",
	}, {
		name: "version 1 in a container", own: "2:cpu:/docker/abc\n",
		files:  map[string]string{"cpu/tasks": ""},
		parent: "cpu", file: "cpu.cfs_quota_us", quota: "25000",
	}, {
		name: "version 2", own: "0::/user/session\n",
		files: map[string]string{
			"cgroup.subtree_control": "cpu", "user/cgroup.subtree_control": "cpu memory\n",
			"user/session/cgroup.subtree_control": "",
		},
		parent: "user", file: "cpu.max", quota: "25000 100000",
	}, {
		name: "version 2 without the controller", own: "0::/\n",
		files: map[string]string{"cgroup.subtree_control": "cpuset memory"},
	}} {
		t.Run(c.name, func(t *testing.T) {
			root := t.TempDir()
			files := fstest.MapFS{}
			for name, text := range c.files {
				files[name] = &fstest.MapFile{Data: []byte(text)}
			}
			if err := os.CopyFS(root, files); err != nil {
				t.Fatal(err)
			}
			g, err := newCgroup(root, c.own, 0.25)
			if (err != nil) != (c.parent == "") {
				t.Fatalf("the error is %v", err)
			}
			if err != nil {
				return
			}
			if got, want := filepath.Dir(g.dir), filepath.Join(root, c.parent); got != want {
				t.Errorf("the parent is %s, want %s", got, want)
			}
			if got, _ := os.ReadFile(filepath.Join(g.dir, c.file)); string(got) != c.quota {
				t.Errorf("%s has %q, want %q", c.file, got, c.quota)
			}
		})
	}
}
