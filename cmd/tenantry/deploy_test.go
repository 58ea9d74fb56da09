package main

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// TestDeployKnowsConfiguration checks the files below deploy: each TENANTRY_ variable and each
// configuration key that they name exists, and each configuration is valid.
func TestDeployKnowsConfiguration(t *testing.T) {
	t.Parallel()
	known, sections := map[string]bool{}, map[string]bool{}
	for key := range strictyaml.Keys(config.Default()) {
		for path := key.Path; path != ""; path = path[:max(0, strings.LastIndex(path, "."))] {
			known[path] = true
		}
		section, _, _ := strings.Cut(key.Path, ".")
		sections[section] = true
	}
	variable := regexp.MustCompile(`\bTENANTRY_[A-Z_]*[A-Z]\b`)
	key := regexp.MustCompile(`(?:^|[\s(])([a-z]+)\.[a-z_.]*[a-z]\b`)
	for _, path := range files(t, "") {
		name, _ := filepath.Rel(repository, path)
		if !strings.HasPrefix(name, "deploy/") || filepath.Ext(name) == ".ts" { // programs call redis.on
			continue
		}
		text := readFile(t, name)
		for _, v := range variable.FindAllString(text, -1) {
			if !isVariable(v) {
				t.Errorf("%s: %s: no such variable", name, v)
			}
		}
		if strings.HasPrefix(name, "deploy/chart/") {
			checkChartValues(t, name, text)
			continue
		}
		if strings.HasPrefix(name, "deploy/checks/chart") { // their keys are values of the chart
			continue
		}
		for _, m := range key.FindAllStringSubmatch(text, -1) {
			if k := strings.TrimLeft(m[0], " \n\t("); sections[m[1]] && !known[k] {
				t.Errorf("%s: %s: no such key", name, k)
			}
		}
		if ok, _ := filepath.Match("tenantry*.yaml", filepath.Base(path)); ok {
			o := config.Options{IsDraft: strings.HasPrefix(name, "deploy/examples/")}
			if _, err := o.Load(path, platformVariables()); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

// checkChartValues checks the configuration in a file of values. "make chart" checks the complete
// one, which the templates make of it.
func checkChartValues(t *testing.T, name, text string) {
	t.Helper()
	var values struct{ Config yaml.Node }
	if filepath.Ext(name) != ".yaml" || strings.Contains(name, "/templates/") {
		return
	}
	if err := yaml.Unmarshal([]byte(text), &values); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	if values.Config.IsZero() { // Chart.yaml
		return
	}
	data, err := yaml.Marshal(&values.Config)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range configMistakes(name, data) {
		t.Errorf("config of %s", m)
	}
}

// composeFile is the part of a compose file that containers of this project need.
type composeFile struct {
	Services map[string]composeService
}

type composeService struct {
	Image, Hostname string
	Command, Ports  []string
	Environment     map[string]string
	PullPolicy      string `yaml:"pull_policy"`
}

// TestCompose runs the containers of deploy/compose.yaml that have the image of this project, as
// processes: each has its command, its address, and no other environment. Then it sends the
// requests of the README to the published ports.
func TestCompose(t *testing.T) {
	t.Parallel()
	var compose composeFile
	if err := yaml.Unmarshal([]byte(readFile(t, "deploy/compose.yaml")), &compose); err != nil {
		t.Fatal(err)
	}
	// Addresses replace the names of the containers, and the addresses of the published ports.
	network := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), rand.IntN(256))
	redis := redistest.Start(t).Addr()
	names, published := []string{"redis:6379", redis}, []string{}
	for name, s := range compose.Services {
		// Here the nodes listen on loopback, where the console works in any case.
		if s.Hostname != "" && s.Environment[config.Variable("auth.open_console")] != "true" {
			t.Errorf("the console of %s would show no data", name)
		}
		ip := network + fmt.Sprint(len(names))
		names = append(names, name+":", ip+":")
		for _, port := range s.Ports {
			parts := strings.Split(port, ":")
			if parts[0] != "127.0.0.1" {
				t.Fatalf("%s publishes %s beyond loopback", name, port)
			}
			published = append(published, "localhost:"+parts[1], "http://"+ip+":"+parts[2])
		}
	}
	addresses := strings.NewReplacer(names...)
	for name, s := range compose.Services {
		if s.Image == "tenantry" {
			if s.PullPolicy != "never" && s.PullPolicy != "build" {
				t.Errorf("%s would pull an image that is not published", name)
			}
			startContainer(t, s, addresses.Replace(name+":"), addresses)
		}
	}

	targets := regexp.MustCompile(`[a-z0-9-]+:7071`).FindAllString(
		readFile(t, "deploy/monitoring/prometheus.yaml"), -1)
	if len(targets) != 3 {
		t.Errorf("Prometheus reads %q, want three nodes", targets)
	}
	for _, target := range targets {
		url := "http://" + addresses.Replace(target)
		until(t, target+" is ready", func() bool { return answers(url + "/readyz") })
		if !answers(url + "/metrics") {
			t.Errorf("%s has no metrics", target)
		}
	}

	_, tryIt, _ := strings.Cut(readFile(t, "README.md"), "\n## Try it\n")
	tryIt, _, _ = strings.Cut(tryIt, "\n## ")
	requests := regexp.MustCompile(`(?s)\$ curl ([^\n]+)\n.*?(\{[^\n]+\n)`).FindAllStringSubmatch(
		tryIt, -1)
	if len(requests) != 3 {
		t.Errorf("%d requests in the README, want 3", len(requests))
	}
	for _, r := range requests {
		line := strings.NewReplacer(published...).Replace(r[1])
		until(t, "the answer to "+r[1]+" is "+r[2], func() bool {
			status, body := curl(t, line)
			return status == http.StatusOK && strings.TrimSpace(body) == strings.TrimSpace(r[2])
		})
	}
}

// startContainer starts a process with the command and the environment of a service. It listens on
// the given host instead of all addresses.
func startContainer(t *testing.T, s composeService, host string, addresses *strings.Replacer) {
	t.Helper()
	translate := func(value string) string {
		if strings.HasPrefix(value, ":") {
			return strings.TrimSuffix(host, ":") + value
		}
		return addresses.Replace(value)
	}
	c := exec.Command(nodetest.Binary(t))
	for _, arg := range s.Command {
		c.Args = append(c.Args, translate(arg))
	}
	c.Env = []string{"TENANTRY_NODE_NAME=" + s.Hostname}
	for name, value := range s.Environment {
		c.Env = append(c.Env, name+"="+translate(value))
	}
	container := nodetest.SpawnCommand(t, c)
	container.Name = s.Hostname
	t.Cleanup(func() {
		if err := container.Stop(); err != nil {
			t.Errorf("%s %q ended with %v", s.Hostname, s.Command, err)
		}
	})
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repository, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
