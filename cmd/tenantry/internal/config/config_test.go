package config_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

func parse(t *testing.T, file string, environ ...string) *config.Config {
	t.Helper()
	c, err := config.Options{}.Parse("c.yaml", []byte(file), environ)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestEmptyFileIsDefault(t *testing.T) {
	for _, file := range []string{"", "# nothing\n", "---\n", "redis:\n  # password: x\n", "{}"} {
		if diff := cmp.Diff(config.Default(), parse(t, file)); diff != "" {
			t.Errorf("%q (-default +got):\n%s", file, diff)
		}
	}
}

// TestMistakes compares the errors of the files in testdata/mistakes. A line "#env NAME=value" of a
// file sets a variable. UPDATE=1 writes the errors.
func TestMistakes(t *testing.T) {
	t.Chdir("testdata/mistakes")
	files, err := filepath.Glob("*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatal("no files", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(file, ".yaml"), func(t *testing.T) {
			golden := strings.TrimSuffix(file, ".yaml") + ".txt"
			want, _ := os.ReadFile(golden)
			_, err := config.Load(file, variables(t, file))
			if err == nil {
				t.Fatal("no error")
			}
			if diff := cmp.Diff(string(want), err.Error()+"\n"); diff != "" {
				t.Errorf("error (-want +got):\n%s", diff)
				if os.Getenv("UPDATE") != "" {
					_ = os.WriteFile(golden, []byte(err.Error()+"\n"), 0o600)
				}
			}
			if strings.Contains(err.Error(), "hunter2") {
				t.Error("the error shows a secret")
			}
		})
	}
}

func variables(t *testing.T, file string) []string {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var all []string
	for line := range strings.Lines(string(data)) {
		if v, ok := strings.CutPrefix(line, "#env "); ok {
			all = append(all, strings.TrimSuffix(v, "\n"))
		}
	}
	return all
}

func TestRedisVariables(t *testing.T) {
	file := "redis: {addresses: [a:1], username: file, password: file}\n" +
		"listen: {rpc: 127.0.0.1:1}\n"
	for _, c := range []struct {
		name, environ, want string
	}{
		{"file only", "", "[a:1] file file"},
		{"all four", "REDIS_HOST=r REDIS_PORT=7 REDIS_USERNAME=u REDIS_PASSWORD=p", "[r:7] u p"},
		{"host alone", "REDIS_HOST=r", "[r:6379] file file"},
		{"port alone", "REDIS_PORT=7", "[a:7] file file"},
		{"IPv6 address", "REDIS_HOST=::1", "[[::1]:6379] file file"},
		{"port of a Service alone", "REDIS_PORT=tcp://10.0.0.1:6380", "[a:1] file file"},
		{"host and port of a Service", "REDIS_HOST=r REDIS_PORT=tcp://10.0.0.1:6380",
			"[r:6380] file file"},
		{"empty variables", "REDIS_HOST= TENANTRY_REDIS_USERNAME=", "[a:1] file file"},
		{"variables of keys have priority",
			"TENANTRY_REDIS_ADDRESSES=x:1 REDIS_HOST=r TENANTRY_REDIS_PASSWORD=q REDIS_PASSWORD=p",
			"[x:1] file q"},
		{"variables that are not keys",
			"TENANTRY_SERVER=http://x TENANTRY_TOKEN=x TENANTRY_CA=x " +
				"TENANTRY_PORT=tcp://1.2.3.4:7070 TENANTRY_REDIS_SERVICE_HOST=1.2.3.4",
			"[a:1] file file"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := parse(t, file, strings.Fields(c.environ)...).Redis
			got := strings.TrimSpace(strings.Join([]string{
				sprint(r.Addresses), r.Username, r.Password.Reveal(),
			}, " "))
			if got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func sprint(addresses []config.RedisAddress) string {
	parts := make([]string, len(addresses))
	for i, a := range addresses {
		parts[i] = string(a)
	}
	return "[" + strings.Join(parts, " ") + "]"
}

func TestVariablesOfEveryType(t *testing.T) {
	c := parse(t, "", "TENANTRY_LIMITS_OVERRIDES={acme: {tenant_bytes: 64MiB}}",
		"TENANTRY_COHERENCE_BOUND=5s",
		"TENANTRY_RING_LOAD=1.5", "TENANTRY_KINDS_ALIASES=false", "TENANTRY_ORIGIN_MAX_BYTES=1MiB",
		"TENANTRY_TENANTS_PRELOAD= a, b ,")
	size := config.Size(64 << 20)
	want := config.Default()
	want.Limits.Overrides = map[string]config.Override{"acme": {TenantBytes: &size}}
	want.Coherence.Bound = 5 * time.Second
	want.Ring.Load = 1.5
	want.Kinds.Aliases = false
	want.Origin.MaxBytes = 1 << 20
	want.Tenants.Preload = []string{"a", "b"}
	if diff := cmp.Diff(want, c); diff != "" {
		t.Error(diff)
	}
}

// TestSecretVariablesOverrideFiles sets a secret by a variable while the configuration names a file
// for it, and the other way round.
func TestSecretVariablesOverrideFiles(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("\ufefffrom-file\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	named, given := "origin: {token_file: "+file+"}", "origin: {token: given}"
	for _, c := range []struct{ file, environ, want string }{
		{named, "", "from-file"},
		{named, "TENANTRY_ORIGIN_TOKEN=\ufeffvariable\r\n", "variable"},
		{given, "TENANTRY_ORIGIN_TOKEN_FILE=" + file, "from-file"},
		{"origin:\r\n  token: |\r\n    block\r\n", "", "block"},
	} {
		parsed := parse(t, c.file, c.environ)
		if got, err := parsed.Origin.Secret(); got != c.want || err != nil {
			t.Errorf("%s, %s: got %q, %v", c.file, c.environ, got, err)
		}
	}
	redis := parse(t, "redis: {password_file: "+file+"}", "REDIS_PASSWORD=variable\n").Redis
	if redis.PasswordFile != "" || redis.Password.Reveal() != "variable" {
		t.Errorf("got %+v", redis)
	}
}

// TestRelativeFiles loads a configuration from another folder. Its relative paths count from there.
// Relative paths in variables count from the working directory.
func TestRelativeFiles(t *testing.T) {
	folder := t.TempDir()
	preset, err := os.ReadFile("../kinds/crm.yaml")
	if err != nil {
		t.Fatal(err)
	}
	text := "\ufeffkinds: {file: k.yaml}\r\norigin: {token_file: ./token}\r\n"
	for name, data := range map[string]string{
		"k.yaml": "\ufeff" + strings.ReplaceAll(string(preset), "\n", "\r\n"),
		"token":  "t", "c.yaml": text,
	} {
		if err := os.WriteFile(filepath.Join(folder, name), []byte(data), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, err := config.Load(filepath.Join(folder, "c.yaml"), nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := c.Origin.Secret(); got != "t" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	var shown bytes.Buffer
	if err := config.Show(&shown, c); err != nil {
		t.Fatal(err)
	}
	if again := parse(t, shown.String()); again.Kinds.File != c.Kinds.File {
		t.Errorf("after Show: got %s, want %s", again.Kinds.File, c.Kinds.File)
	}
	t.Chdir(folder)
	if c := parse(t, "", "TENANTRY_KINDS_FILE=k.yaml"); c.Kinds.File != "k.yaml" {
		t.Errorf("from a variable: %s", c.Kinds.File)
	}
}

func TestShowMasksSecretsAndReadsBack(t *testing.T) {
	c := parse(t, `
redis: {password: hunter2, namespace: "007", username: "null"}
origin: {token: hunter2, timeout: 1500ms}
cluster: {peer_secret: hunter2, secret_keys: [aHVudGVyMmh1bnRlcjJodQ==]}
limits:
  node_bytes: 1000000000
  overrides: {acme: {tenant_bytes: 64MiB}, "1": {tenant_requests_per_second: 0}}
tenants: {preload: ["1", b], idle_timeout: 90m}
`)
	var shown bytes.Buffer
	if err := config.Show(&shown, c); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(shown.String(), "hunter2") || strings.Contains(shown.String(), "aHVu") {
		t.Errorf("Show printed a secret:\n%s", shown.String())
	}
	text := strings.ReplaceAll(shown.String(), `secret_keys: ['******']`,
		`secret_keys: [aHVudGVyMmh1bnRlcjJodQ==]`)
	again := parse(t, strings.ReplaceAll(text, `'******'`, "hunter2"))
	if diff := cmp.Diff(c, again); diff != "" {
		t.Errorf("different after Show and Parse:\n%s\n%s", diff, shown.String())
	}
}

func TestShowMasksHeaders(t *testing.T) {
	c := parse(t, "origin: {headers: {A: hunter2}}",
		"TENANTRY_ORIGIN_TOKEN=hunter2")
	var shown strings.Builder
	if err := config.Show(&shown, c); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(shown.String()+fmt.Sprintf("%v %+v %#v", c, c, c), "hunter2") {
		t.Errorf("a secret is visible:\n%s", shown.String())
	}
	if !strings.Contains(shown.String(), "A: '******'") {
		t.Errorf("no mask:\n%s", shown.String())
	}
}

func TestExampleIsUpToDate(t *testing.T) {
	const file = "../../../../deploy/tenantry.example.yaml"
	var b bytes.Buffer
	if err := config.Example(&b); err != nil {
		t.Fatal(err)
	}
	if os.Getenv("UPDATE") != "" {
		_ = os.WriteFile(file, b.Bytes(), 0o600)
	}
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(b.String(), string(data)); diff != "" {
		t.Errorf("run UPDATE=1 go test (-want +file):\n%s", diff)
	}
	if diff := cmp.Diff(config.Default(), parse(t, string(data))); diff != "" {
		t.Errorf("the example differs from the defaults:\n%s", diff)
	}
}

func TestKeysHaveDocsAndVariables(t *testing.T) {
	variables := map[string]string{}
	for key := range strictyaml.Keys(config.Default()) {
		if key.Tag.Get("doc") == "" {
			t.Errorf("%s has no doc", key.Path)
		}
		v := config.Variable(key.Path)
		if other, ok := variables[v]; ok {
			t.Errorf("%s and %s have the same variable", key.Path, other)
		}
		variables[v] = key.Path
	}
	if len(variables) < 60 {
		t.Errorf("only %d keys", len(variables))
	}
}

// TestKeysWithoutEffect sets each key without effect to another value than the default.
func TestKeysWithoutEffect(t *testing.T) {
	for _, c := range []struct{ key, file string }{
		{"redis.master_name", "redis: {master_name: m}"},
		{"auth.tokens_file", "auth: {tokens_file: missing}"},
		{"auth.jwt.tenant_claim", "auth: {jwt: {tenant_claim: t}}"},
	} {
		_, err := config.Options{}.Parse("c.yaml", []byte("node: {}\n"+c.file), nil)
		if err == nil || !strings.HasPrefix(err.Error(), "c.yaml:2: "+c.key+": has ") ||
			strings.Contains(err.Error(), "\n") || !strings.Contains(err.Error(), "; remove") {
			t.Errorf("%s: got %v", c.key, err)
		}
	}
	_, err := config.Options{}.Parse("", nil, []string{"TENANTRY_REDIS_MASTER_NAME=m"})
	if err == nil || !strings.HasPrefix(err.Error(), "TENANTRY_REDIS_MASTER_NAME: redis.master_name") {
		t.Errorf("variable: %v", err)
	}
	parse(t, "redis: {mode: standalone}\nauth: {mode: none}\ntelemetry: {audit_per_second: 10}\n"+
		"limits: {overrides: {a: {tenant_requests_per_second: 0}}}")
}

// TestOpenTelemetryVariables sets the standard variables. They override the file, and the node's
// own variables override them.
func TestOpenTelemetryVariables(t *testing.T) {
	const file = "telemetry: {otlp_endpoint: 'http://file:4318', trace_sample_ratio: 0.5}"
	for _, test := range []struct {
		environ, endpoint, protocol string
		ratio                       float64
	}{
		{"", "http://file:4318", "http/protobuf", 0.5},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=http://a:4317", "http://a:4317", "grpc", 0.5},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=https://a/b/", "https://a/b/v1/traces", "http/protobuf", 0.5},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=http://a OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://b/c",
			"http://b/c", "http/protobuf", 0.5},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=http://a TENANTRY_TELEMETRY_OTLP_ENDPOINT=http://own",
			"http://own", "http/protobuf", 0.5},
		{"OTEL_EXPORTER_OTLP_PROTOCOL=grpc", "http://file:4318", "grpc", 0.5},
		{"OTEL_TRACES_SAMPLER=always_on", "http://file:4318", "http/protobuf", 1},
		{"OTEL_TRACES_SAMPLER=parentbased_traceidratio OTEL_TRACES_SAMPLER_ARG=0.25",
			"http://file:4318", "http/protobuf", 0.25},
		{"OTEL_SDK_DISABLED=true", "", "http/protobuf", 0.5},
		{"OTEL_TRACES_EXPORTER=none", "", "http/protobuf", 0.5},
	} {
		got := parse(t, file, strings.Fields(test.environ)...).Telemetry
		if string(got.OTLPEndpoint) != test.endpoint || got.Protocol() != test.protocol ||
			got.TraceSampleRatio != test.ratio {
			t.Errorf("%s: got %+v", test.environ, got)
		}
	}
}

func TestInsecure(t *testing.T) {
	authority := tlstest.NewAuthority(t.TempDir())
	pair := authority.Issue("localhost")
	encrypted := fmt.Sprintf("tls:\n  cert: %s\n  key: %s", pair.Cert, pair.Key)
	withClientCA := encrypted + "\n  client_ca: " + authority.File
	for file, want := range map[string]int{
		"":                                 0,
		"listen: {rpc: 'localhost:1'}":     0,
		"listen: {rpc: '[::1]:1'}":         0,
		"listen: {rpc: '127.9.9.9:1'}":     0,
		"listen: {rpc: ':7070'}":           1,
		"listen: {rpc: '[::]:7070'}":       1,
		"listen: {rpc: 'example.com:1'}":   1,
		"listen: {rpc: '127.0.0.1.nip:1'}": 1,
		"listen: {rpc: '0.0.0.0:1', admin: '0.0.0.0:2', gossip: '0.0.0.0:3'}":               4,
		"listen: {gossip: '0.0.0.0:3'}\ncluster: {secret_keys: [aHVudGVyMmh1bnRlcjJodQ==]}": 0,
		"listen: {rpc: '0.0.0.0:1', admin: '0.0.0.0:2'}\n" + jwt:                            1,
		"listen: {rpc: '0.0.0.0:1', admin: '0.0.0.0:2'}\n" + encrypted:                      2,
		"listen: {rpc: '0.0.0.0:1', admin: '0.0.0.0:2'}\n" + withClientCA:                   1,
		"listen: {rpc: '0.0.0.0:1'}\n" + withClientCA:                                       0,
		"listen: {rpc: '0.0.0.0:1'}\n" + withClientCA + "\n  client_auth: request":          1,
	} {
		if got := config.Insecure(parse(t, file)); len(got) != want {
			t.Errorf("%s: got %q, want %d", file, got, want)
		}
	}
}

// FuzzParse parses any file and variable. A valid configuration can be shown and parsed again. The
// error of an invalid one has a bounded length.
func FuzzParse(f *testing.F) {
	files, _ := filepath.Glob("testdata/mistakes/*.yaml")
	for _, file := range append(files, "../../../../deploy/tenantry.example.yaml") {
		data, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data, "TENANTRY_LIMITS_OVERRIDES", "{a: {tenant_bytes: 1MiB}}")
	}
	f.Add([]byte("limits: {overrides: {a: {}}}"), "REDIS_HOST", "[::1]")
	f.Fuzz(func(t *testing.T, data []byte, name, value string) {
		if strings.Contains(string(data), "file") || strings.Contains(string(data), "cert") ||
			strings.Contains(string(data), "jwks") || strings.Contains(name, "JWKS") ||
			strings.Contains(name, "FILE") {
			return // the fuzzer must not read files of this machine
		}
		c, err := config.Options{}.Parse("c", data, []string{name + "=" + value})
		if err != nil {
			if strings.Count(err.Error(), "\n") > 100 || err.Error() == "" {
				t.Fatal(err)
			}
			return
		}
		var b bytes.Buffer
		if err := config.Show(&b, c); err != nil {
			t.Fatal(err)
		}
		if len(c.Cluster.SecretKeys) > 0 {
			return // their mask is not a valid key
		}
		if _, err := new(config.Options).Parse("shown", b.Bytes(), nil); err != nil {
			t.Fatalf("%v\n%s", err, b.String())
		}
	})
}
