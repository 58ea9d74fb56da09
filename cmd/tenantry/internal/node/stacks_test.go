package node_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// shopOrigin is a small origin in the shape of a common stack. It serves the documents of one kind
// on pages of two.
type shopOrigin struct {
	list, item string // paths; the item's has %s for the key
	notFound   string
	// one wraps a document. page wraps those of a page. Next is the index of the next page, or 0.
	one  func(document string) string
	page func(r *http.Request, documents []string, next int) string
	// index returns the number of documents before the requested page.
	index func(r *http.Request) int

	mu        sync.Mutex
	documents map[string]string
	requests  int
}

func (o *shopOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.requests++
	w.Header().Set("Content-Type", "application/json")
	if r.URL.Path == o.list {
		keys := slices.Sorted(maps.Keys(o.documents))
		first := o.index(r)
		last, next := min(first+2, len(keys)), 0
		if last < len(keys) {
			next = last
		}
		var documents []string
		for _, key := range keys[first:last] {
			documents = append(documents, o.documents[key])
		}
		fmt.Fprint(w, o.page(r, documents, next))
		return
	}
	for key, document := range o.documents {
		if r.URL.Path == fmt.Sprintf(o.item, key) {
			fmt.Fprint(w, o.one(document))
			return
		}
	}
	w.WriteHeader(http.StatusNotFound)
	fmt.Fprint(w, o.notFound)
}

func (o *shopOrigin) set(key, document string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.documents[key] = document; document == "" {
		delete(o.documents, key)
	}
}

func (o *shopOrigin) count() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.requests
}

func number(r *http.Request, parameter string) int {
	n, _ := strconv.Atoi(r.URL.Query().Get(parameter))
	return n
}

func jsonAPI() *shopOrigin {
	const product = `{"type":"products","id":"%s","attributes":{"name":"%s","price":"%s"},` +
		`"meta":{"revision":%d}}`
	return &shopOrigin{
		list: "/v1/acme/products", item: "/v1/acme/products/%s",
		notFound: `{"errors":[{"status":"404","title":"Not Found"}]}`,
		one:      func(d string) string { return `{"data":` + d + `}` },
		page: func(_ *http.Request, documents []string, next int) string {
			links := `{"next":null}`
			if next > 0 {
				links = fmt.Sprintf(`{"next":"/v1/acme/products?page[number]=%d"}`, next/2+1)
			}
			return `{"data":[` + strings.Join(documents, ",") + `],"links":` + links + `}`
		},
		index: func(r *http.Request) int { return 2 * max(number(r, "page[number]")-1, 0) },
		documents: map[string]string{
			"1": fmt.Sprintf(product, "1", "Pen", "2.50", 1), "2": fmt.Sprintf(product, "2", "Ink", "3", 1),
			"3": fmt.Sprintf(product, "3", "Pad", "1.00", 1), "4": fmt.Sprintf(product, "4", "Cap", "0", 1),
			"5": fmt.Sprintf(product, "5", "Box", "9.90", 1),
		},
	}
}

func djangoREST() *shopOrigin {
	const feature = `{"id":%d,"name":"%s","price":"%s","revision":1}`
	return &shopOrigin{
		list: "/api/acme/features/", item: "/api/acme/features/%s/",
		notFound: `{"detail":"No Feature matches the given query."}`,
		one:      func(d string) string { return d },
		page: func(r *http.Request, documents []string, next int) string {
			link := "null"
			if next > 0 { // behind a proxy that ends TLS, Django may write the other scheme
				link = fmt.Sprintf(`"https://%s/api/acme/features/?limit=100&offset=%d"`, r.Host, next)
			}
			return `{"count":3,"next":` + link + `,"previous":null,"results":[` +
				strings.Join(documents, ",") + `]}`
		},
		index: func(r *http.Request) int { return number(r, "offset") },
		documents: map[string]string{
			"1": fmt.Sprintf(feature, 1, "export", "2.50"), "2": fmt.Sprintf(feature, 2, "import", "3.00"),
			"3": fmt.Sprintf(feature, 3, "merge", "0.10"),
		},
	}
}

func grpcGateway() *shopOrigin {
	const plan = `{"id":"%s","credits":"%s","revision":"1"}`
	return &shopOrigin{
		list: "/v1/tenants/acme/plans", item: "/v1/tenants/acme/plans/%s",
		notFound: `{"code":5,"message":"plan not found","details":[]}`,
		one:      func(d string) string { return d },
		page: func(_ *http.Request, documents []string, next int) string {
			token := ""
			if next > 0 {
				token = base64.StdEncoding.EncodeToString([]byte(strconv.Itoa(next)))
			}
			return `{"plans":[` + strings.Join(documents, ",") + `],"nextPageToken":"` + token + `"}`
		},
		index: func(r *http.Request) int {
			token, _ := base64.StdEncoding.DecodeString(r.URL.Query().Get("page_token"))
			n, _ := strconv.Atoi(string(token))
			return n
		},
		documents: map[string]string{
			"1":                    fmt.Sprintf(plan, "1", "9007199254740993"),
			"2":                    `{"id":"2","revision":"1"}`, // zero is missing
			"18446744073709551615": fmt.Sprintf(plan, "18446744073709551615", "18446744073709551616"),
		},
	}
}

// TestStacks plays the origins of three kinds files: cold read, list, event, and absence.
func TestStacks(t *testing.T) {
	for _, test := range []struct {
		file, kind, topic string
		origin            *shopOrigin
		want              map[string]string
		event             string // changes the item 1
		changed           string
	}{
		{
			"json-api", "product", "products", jsonAPI(),
			map[string]string{
				"1": `{"name":"Pen","price":2.50}`, "2": `{"name":"Ink","price":3}`,
				"5": `{"name":"Box","price":9.90}`,
			},
			`{"version":2,"data":{"id":"1","attributes":{"name":"Pen","price":"2.750"}}}`,
			`{"name":"Pen","price":2.750}`,
		},
		{
			"django-rest", "feature", "features", djangoREST(),
			map[string]string{
				"1": `{"name":"export","price":2.50}`, "2": `{"name":"import","price":3.00}`,
				"3": `{"name":"merge","price":0.10}`,
			},
			`{"version":2,"data":{"id":1,"name":"export","price":"2.75"}}`,
			`{"name":"export","price":2.75}`,
		},
		{
			"grpc-gateway", "plan", "plans", grpcGateway(),
			map[string]string{
				"1": `{"credits":9007199254740993}`, "2": `{"credits":0}`,
				"18446744073709551615": `{"credits":18446744073709551616}`,
			},
			`{"version":"2","data":{"id":"1","credits":"5"}}`, `{"credits":5}`,
		},
	} {
		t.Run(test.file, func(t *testing.T) {
			s := newStack(t, redistest.Start(t), patient, withoutRereads, func(c *config.Config) {
				c.Kinds.File = config.File("../../../../deploy/kinds/" + test.file + ".yaml")
			})
			s.origin.replace(test.origin.ServeHTTP)
			entry := func(key string) answer {
				return s.get("/v1/tenants/acme/entries/"+test.kind+"/"+key, "")
			}
			if a := entry("1"); a.status != 200 || a.body != test.want["1"] {
				t.Errorf("cold read: %d %s, want %s", a.status, a.body, test.want["1"])
			}
			s.until("the tenant is live", func() bool {
				return s.ready() && s.node.TenantState("acme") == "live"
			})
			before := test.origin.count()
			for key, want := range test.want {
				if a := entry(key); a.status != 200 || a.body != want || a.freshness != "fresh" {
					t.Errorf("%s: %d %s %s, want %s", key, a.status, a.freshness, a.body, want)
				}
			}
			if a := entry("9"); a.status != 404 {
				t.Errorf("missing key: %d %s", a.status, a.body)
			}
			if n := test.origin.count() - before; n != 1 {
				t.Errorf("%d requests, want one for the missing key", n)
			}
			s.publishEvent("crm:acme:"+test.topic, test.event)
			s.until("the event sets the value", func() bool { return entry("1").body == test.changed })
			test.origin.set("2", "")
			s.publishEvent("crm:acme:"+test.topic, `{"version":2,"deleted":true,"data":{"id":"2"}}`)
			s.until("the item is absent", func() bool { return entry("2").status == 404 })
		})
	}
}

// With pages by offset, a deletion between two pages moves another row to a page that was read.
func TestRowIsDeletedBetweenTwoPages(t *testing.T) {
	for _, test := range []struct {
		file, kind, moved string
		origin            *shopOrigin
	}{
		{"json-api", "product", "3", jsonAPI()},
		{"django-rest", "feature", "3", djangoREST()},
		{"grpc-gateway", "plan", "2", grpcGateway()},
	} {
		s := newStack(t, redistest.Start(t), patient, func(c *config.Config) {
			c.Kinds.File = config.File("../../../../deploy/kinds/" + test.file + ".yaml")
		})
		s.origin.replace(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == test.origin.list && test.origin.index(r) > 0 {
				test.origin.set("1", "")
			}
			test.origin.ServeHTTP(w, r)
		})
		path := "/v1/tenants/acme/entries/" + test.kind + "/"
		s.until("the node is ready", s.ready)
		s.get(path+"9", "")
		s.until("the tenant is live", func() bool { return s.node.TenantState("acme") == "live" })
		if a := s.get(path+test.moved, ""); a.status != 200 {
			t.Errorf("%s: %d %s", test.file, a.status, a.body)
		}
	}
}

// TestOriginCredentials uses a header from a file, and a client certificate.
func TestOriginCredentials(t *testing.T) {
	folder := t.TempDir()
	write := func(name, text string) string {
		t.Helper()
		file := filepath.Join(folder, name)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(
		func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"userId":"u","key":%q,"clients":%d}`, r.Header.Get("X-Api-Key"),
				len(r.TLS.PeerCertificates))
		}))
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MinVersion: tls.VersionTLS12}
	server.StartTLS()
	t.Cleanup(server.Close)
	pair := server.TLS.Certificates[0]
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]})
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	write("secret", "hunter2\n")
	write("cert.pem", string(certificate))
	write("key.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	file := write("c.yaml", "origin:\n  url: "+server.URL+`
  headers: {X-Api-Key: {file: secret}, X-Other: "2"}
  tls: {ca: cert.pem, cert: cert.pem, key: key.pem, server_name: example.com}
`)
	parsed, err := config.Load(file, nil)
	if err != nil {
		t.Fatal(err)
	}
	s := newStack(t, redistest.Start(t), patient, func(c *config.Config) {
		c.Origin.URL, c.Origin.Headers = parsed.Origin.URL, parsed.Origin.Headers
		c.Origin.TLS = parsed.Origin.TLS
	})
	profile := func(user string) string { return s.get("/v1/tenants/123/entries/user/"+user, "").body }
	if got := profile("u"); got != `{"userId":"u","key":"hunter2","clients":1}` {
		t.Errorf("got %s\n%s", got, s.logs)
	}
}
