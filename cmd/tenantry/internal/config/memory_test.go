package config

import "testing"

func TestMemory(t *testing.T) {
	for name, test := range map[string]struct {
		file         string
		container    Size
		memory, node Size // in MiB
	}{
		"no limit":              {"", 0, 0, 1024},
		"container":             {"", 1000 << 20, 900, 386},
		"pod of the chart":      {"", 2560 << 20, 2304, 1088},
		"small container":       {"", 50 << 20, 64, 16},
		"own limit":             {"limits: {memory: 512MiB}", 1000 << 20, 512, 192},
		"own small limit":       {"limits: {memory: 64MiB}", 0, 64, 16},
		"own budget":            {"limits: {node_bytes: 300MiB}", 1000 << 20, 900, 300},
		"budget over container": {"limits: {node_bytes: 1GiB}", 1000 << 20, 900, 1024},
	} {
		t.Run(name, func(t *testing.T) {
			c, err := Options{}.Parse("c.yaml", []byte(test.file), nil)
			if err != nil {
				t.Fatal(err)
			}
			l := c.Limits
			l.fitInto(test.container)
			if l.Memory != test.memory<<20 || l.NodeBytes != test.node<<20 {
				t.Errorf("got %s and %s", text(l.Memory), text(l.NodeBytes))
			}
		})
	}
}

func TestHotBytes(t *testing.T) {
	for name, test := range map[string]struct {
		file      string
		container Size
		want      string
	}{
		"no limit":              {"", 0, "32MiB"},
		"pod of the chart":      {"", 2560 << 20, "32MiB"},
		"small container":       {"", 50 << 20, "2MiB"},
		"own limit of memory":   {"limits: {memory: 512MiB}", 0, "16MiB"},
		"a written size counts": {"limits: {memory: 512MiB, hot_bytes: 32MiB}", 0, "32MiB"},
		"off":                   {"limits: {hot_bytes: 0}", 1000 << 20, "0B"},
	} {
		t.Run(name, func(t *testing.T) {
			c, err := Options{container: test.container}.Parse("c.yaml", []byte(test.file), nil)
			if err != nil {
				t.Fatal(err)
			}
			if got := string(text(c.Limits.HotBytes)); got != test.want {
				t.Errorf("got %s, want %s", got, test.want)
			}
		})
	}
}
