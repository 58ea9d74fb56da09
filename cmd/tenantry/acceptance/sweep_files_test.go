package acceptance

import (
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/gatewaytest"
)

// TestSweep runs the sweeps side by side. Each has its own Redis and origin, because a node with
// a slip could become the relay of other nodes.
func TestSweep(t *testing.T) {
	run := func(name string, test func(*testing.T)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t)
		})
	}
	run("development", sweepDevelopment)
	run("first-file", sweepFirstFile)
	run("recipes", sweepRecipes)
	run("adapted-service", sweepAdaptedService)
	run("own-kinds", sweepOwnKinds)
	run("authentication", sweepAuthentication)
	run("gateway", sweepGateway)
}

// sweepRows extend the guide's rows. The subscription of 2 has ended, and 3 has no credits.
const sweepRows = `insert into orgs values (2, 100), (3, 0);
	insert into members (org, user_id, role)
	values (1, 'eve', 'editor'), (2, 'ann', 'owner'), (3, 'ann', 'owner');
	insert into subscriptions values (2, '{*}', now() - interval '1 day'), (3, '{*}', 'infinity');`

// onDatabase returns the sweep of a file with its derived tables, in the guide's database.
func onDatabase(t *testing.T, file, sql string) sweep {
	schema := nodetest.ManualBlock(t, "postgres.md", "-- schema.sql") +
		nodetest.ManualBlock(t, "postgres.md", "-- more.sql")
	d := nodetest.NewDatabase(t, schema+sweepRows+sql, file)
	d.Derive()
	d.Migrate()
	return sweep{
		files: map[string]string{"tenantry.yaml": d.Config},
		env:   d.Env,
		yes:   may("1", "eve", "docs.write"),
		nos:   []probe{may("1", "bob", "docs.write"), may("1", "stranger", "docs.read")},
	}
}

// always returns the names of edits at a reload and at a start.
func always(edits ...string) (all []string) {
	for _, e := range edits {
		all = append(all, "reload: "+e, "start: "+e)
	}
	return all
}

const withoutExcept = "remove kinds.overrides.role.items.editor.except"

func sweepDevelopment(t *testing.T) {
	onDatabase(t, nodetest.ManualBlock(t, "development.md", "# tenantry.yaml"), "").run(t)
}

func sweepFirstFile(t *testing.T) {
	s := onDatabase(t, nodetest.ManualBlock(t, "postgres.md", "# tenantry.yaml"), "")
	s.nos = append(s.nos, may("1", "eve", "docs.delete"))
	s.meant = always(withoutExcept)
	s.run(t)
}

func sweepRecipes(t *testing.T) {
	unplanned := may("1", "ann", "reports.read")
	for _, r := range []struct {
		name, sql string
		no        probe
	}{
		{"none", "", unplanned},
		{
			"holds", "update orgs set credits = 9; select reserve(3, 9, '1 day')",
			may("3", "ann", "docs.write"),
		},
		{"seats", "", may("1", "ann", "members.invite")},
		{"quota", "select consume(3, 1000)", may("3", "ann", "docs.write")},
		{"staff", "insert into staff values ('sam', 'owner', now())", may("1", "sam", "docs.read")},
		{"flag", "insert into users values ('sam')", may("1", "sam", "docs.read")},
		{
			"keys", "insert into api_keys values ('key-1', 1, 'owner', repeat('a', 64), now())",
			may("1", "key-1", "docs.read"),
		},
		{
			"projects", "insert into projects values (7, 1); " +
				"insert into project_roles values (7, 'ann', 'member')",
			may("project-7", "ann", "docs.delete"),
		},
		{"limits", "", unplanned},
		{
			"roles", "insert into roles values (2, 'owner', null, '{*}'), (3, 'owner', null, '{*}')",
			may("1", "eve", "members.invite"),
		},
	} {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			var title, sql string
			if r.name != "none" {
				title = r.name + ".sql"
				sql = nodetest.ManualBlock(t, "recipes.md", "-- "+title) + r.sql
			}
			s := onDatabase(t, recipeFile(t, title), sql)
			s.nos = append(s.nos, r.no, may("1", "eve", "docs.delete"), may("2", "ann", "docs.read"),
				may("3", "ann", "docs.write"))
			const cost = " kinds.overrides.credit-config.items.docs.write"
			s.meant = append(always("misspell"+cost), "start: remove"+cost) // a reload warns: nobody pays
			if r.name != "roles" {
				s.meant = append(s.meant, always(withoutExcept)...)
			}
			s.run(t)
		})
	}
}

// startService returns the URL of an origin with JSON. An empty body stands for a missing item.
func startService(t *testing.T, bodyOf func(*http.Request) string) string {
	return nodetest.StartOrigin(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		body := bodyOf(r)
		if body == "" {
			w.WriteHeader(http.StatusNotFound)
			body = "{}"
		}
		io.WriteString(w, body)
	}))
}

func sweepAdaptedService(t *testing.T) {
	tables := map[string][]string{
		"members": {
			`{"id":"ann","state":"active","role_ids":["sales"]}`,
			`{"id":"bob","state":"active","role_ids":[]}`,
			`{"id":"eve","state":"suspended","role_ids":["sales"]}`,
		},
		"roles":   {`{"id":"sales","permissions":["crm.leads.*"]}`},
		"prices":  {`{"id":"crm.leads.create","credits":2.5}`, `{"id":"crm.leads.read","credits":0}`},
		"wallets": {`{"id":"ann","credits":1}`},
	}
	bodies := make(map[string]string)
	for name, rows := range tables {
		path := "/v1/orgs/acme/" + name
		bodies[path] = `{"data":[` + strings.Join(rows, ",") + `],"last_page":1}`
		for _, row := range rows {
			id := strings.Split(row, `"`)[3]
			bodies[path+"/"+id] = `{"data":` + row + "}"
		}
	}
	file := nodetest.ManualBlock(t, "adapt.md", "# tenantry.yaml")
	file = strings.Replace(file, "service.token", nodetest.WriteFile(t, "token", "secret"), 1)
	sweep{
		files:  map[string]string{"tenantry.yaml": file},
		origin: startService(t, func(r *http.Request) string { return bodies[r.URL.Path] }),
		yes:    may("acme", "ann", "crm.leads.read"),
		nos: []probe{
			may("acme", "ann", "crm.leads.create"), may("acme", "bob", "crm.leads.read"),
			may("acme", "eve", "crm.leads.read"), may("other", "ann", "crm.leads.read"),
		},
	}.run(t)
}

func sweepOwnKinds(t *testing.T) {
	bodies := map[string]string{
		"/v1/members": `[{"id":7,"state":"active","role_ids":[1]},{"id":8,"state":"active",` +
			`"role_ids":null},{"id":9,"state":"left","role_ids":[1]}]`,
		"/v1/roles":  `[{"id":1,"grants":{"crm":{"leads":["read","create"]}}}]`,
		"/v1/prices": `[{"action":"crm.leads.create","credits":0.1}]`,
		"/v1/wallet": `{"credits":0}`,
	}
	bodyOf := func(r *http.Request) string {
		if r.Header.Get("X-Org") != "acme" || bodies[r.URL.Path] == "" {
			return ""
		}
		return `{"data":` + bodies[r.URL.Path] + "}"
	}
	const config = `origin: {headers: {X-Org: "{tenant}"}, max_outage: 1h}
decisions: {payer: tenant, unpriced: free}
kinds: {file: kinds.yaml}
`
	sweep{
		files: map[string]string{
			"tenantry.yaml": config,
			"kinds.yaml":    nodetest.ReadTestdata(t, "own-kinds.yaml"),
		},
		origin: startService(t, bodyOf),
		yes:    may("acme", "7", "crm.leads.read"),
		nos: []probe{
			may("acme", "7", "crm.leads.create"), may("acme", "8", "crm.leads.read"),
			may("acme", "9", "crm.leads.read"), may("other", "7", "crm.leads.read"),
		},
	}.run(t)
}

// onSampleService returns the sweep of a file with the manual's issuer, and the issuer's logins.
func onSampleService(t *testing.T, file string) (_ sweep, login func(map[string]any) probe) {
	keys, sign := gatewaytest.NewIssuer(t)
	file = regexp.MustCompile(`jwks: \S+`).ReplaceAllLiteralString(file, "jwks: "+keys)
	s := sweep{
		files:  map[string]string{"tenantry.yaml": file},
		origin: nodetest.StartOrigin(t, samplewrapper.New(samplewrapper.Config{Tenants: 2})),
	}
	return s, func(claims map[string]any) probe {
		return probe{"Authorization", "Bearer " + sign(claims)}
	}
}

func sweepAuthentication(t *testing.T) {
	s, login := onSampleService(t, nodetest.ManualBlock(t, "getting-started.md", "# tenantry.yaml")+
		"auth:\n"+nodetest.ManualBlock(t, "security.md", "auth:"))
	// The default user takes any password.
	s.env = []string{"TENANTRY_REDIS_USERNAME=default", "TENANTRY_REDIS_PASSWORD=any"}
	const issuer = "https://login.example.com"
	anonymous := may("123", "user-1", "crm.leads.create")
	as := func(iss, aud, tenant string) probe {
		return slices.Concat(anonymous, login(map[string]any{"iss": iss, "aud": aud, "tenants": tenant}))
	}
	s.yes = as(issuer, "tenantry", "123")
	s.nos = []probe{
		anonymous, as("other", "tenantry", "123"), as(issuer, "other", "123"),
		as(issuer, "tenantry", "other"),
	}
	// A node on loopback may start without authentication.
	s.meant = []string{"start: remove auth"}
	for _, e := range cuts(s.files["tenantry.yaml"]) {
		if !strings.Contains(e.text, "mode: jwt") {
			s.meant = append(s.meant, "start: "+e.name)
		}
	}
	s.run(t)
}

func sweepGateway(t *testing.T) {
	s, login := onSampleService(t, "gateway:\n"+nodetest.ManualBlock(t, "gateway.md", "gateway:"))
	post := func(path string) probe {
		return probe{"/v1/gateway", "X-Original-Method", "POST", "X-Original-URI", path}
	}
	as := func(user, aud, path string) probe {
		claims := map[string]any{"iss": "https://login.example.com/", "aud": aud, "org": 123, "sub": user}
		return slices.Concat(post(path), login(claims))
	}
	const own = "/orgs/123/leads"
	s.yes = as("user-1", "web", own)
	s.nos = []probe{
		post(own), as("stranger", "web", own), as("user-1", "other", own),
		as("user-1", "web", "/orgs/other/leads"), as("user-1", "web", "/admin"),
	}
	s.run(t)
}
