package node

import (
	"bufio"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/peers"
)

// These tests check the copies that plain reads get.

const (
	connectGet      = "/tenantry.v1.CacheService/Get"
	connectBatchGet = "/tenantry.v1.CacheService/BatchGet"
	lateFeed        = 400 * time.Millisecond
)

// profiles gives each number a profile. All have the same version.
type profiles struct {
	*hotCluster

	version, padding atomic.Int64
}

func withProfiles(t *testing.T, file string, test func(p *profiles)) {
	t.Helper()
	withHotCluster(t, file, 50, func(h *hotCluster) {
		p := &profiles{hotCluster: h}
		p.version.Store(1)
		h.service.failFor(p.serve, h.nodes...)
		test(p)
	})
}

func (p *profiles) serve(w http.ResponseWriter, r *http.Request) {
	_, user, _ := strings.Cut(r.URL.Path, "/users/u")
	if _, err := strconv.Atoi(user); err != nil {
		r.RemoteAddr = ""
		p.service.ServeHTTP(w, r)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"notes":%q,"userId":"u%s","version":%d}`,
		strings.Repeat("x", int(p.padding.Load())), user, p.version.Load())
}

// change raises the version of all profiles, and publishes an event for u0.
func (p *profiles) change() {
	event := fmt.Sprintf(`{"version":%d,"data":{"userId":"u0"}}`, p.version.Add(1))
	p.bus.publish(p.tenant, "users", event)
	time.Sleep(10 * time.Millisecond)
}

// read reads a profile over REST. Options are a query, such as "?current=true".
func (p *profiles) read(user int, options string) reply {
	return p.send(p.tenant, "/api/users/"+crmUserName(user)+options, "")
}

func (p *profiles) heatProfile() {
	p.Helper()
	p.heat(func() { p.read(0, "") })
}

// get reads the profile of u0 over Connect, with further fields.
func (p *profiles) get(fields string) reply {
	return p.send(p.tenant, connectGet,
		fmt.Sprintf(`{"tenant":%q,"kind":"user","key":"u0"%s}`, p.tenant, fields))
}

func (p *profiles) key(user int) string { return p.tenant + ":user:" + crmUserName(user) }

// isLatest reports whether a response has the latest profile.
func (p *profiles) isLatest(response string) bool {
	return strings.Contains(response, fmt.Sprintf(`"version":%d}`, p.version.Load()))
}

// wantLatest checks the plain reads of u0 until a late feed has caught up.
func (p *profiles) wantLatest() {
	p.Helper()
	for i := range 200 {
		if r := p.read(0, ""); !p.isLatest(r.body) {
			p.Fatalf("%d ms after version %d, a plain read gets %s", 10*i, p.version.Load(), r.body)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// outdateCopy leaves a copy of u0 that lacks two changes. They are on their way.
func (p *profiles) outdateCopy() {
	p.Helper()
	p.heatProfile()
	p.owner.feedDelay.Store(int64(lateFeed))
	p.change()
	p.change()
	if p.isLatest(p.read(0, "").body) {
		p.Fatal("the feed is not late")
	}
}

// dialRedis returns a function that sends inline commands, and returns the replies up to a PING.
func (p *profiles) dialRedis() func(commands ...string) string {
	conn, err := p.outside.dial(p.Context(), "tcp", p.front.RESP())
	if err != nil {
		p.Fatal(err)
	}
	p.cleanups = append(p.cleanups, func() { conn.Close() })
	lines := bufio.NewScanner(conn)
	return func(commands ...string) string {
		fmt.Fprint(conn, strings.Join(commands, "\r\n"), "\r\nPING\r\n")
		var replies []string
		for lines.Scan() && lines.Text() != "+PONG" {
			replies = append(replies, lines.Text())
		}
		return strings.Join(replies, " ")
	}
}

// waysToRead returns functions that read without bounds, and return the answer as text.
func waysToRead() map[string]func(*profiles) func() string {
	overHTTP := func(path, fields string) func(*profiles) func() string {
		return func(p *profiles) func() string {
			body := fields
			if fields != "" {
				body = fmt.Sprintf(`{"tenant":%q,%s}`, p.tenant, fields)
			}
			return func() string {
				r := p.send(p.tenant, strings.ReplaceAll(path, "TENANT", p.tenant), body)
				if r.status != http.StatusOK {
					p.Fatal(r.status, r.body)
				}
				return fmt.Sprint(r.header.Get("ETag"), r.header.Get("Tenantry-Freshness"), r.body)
			}
		}
	}
	overRedis := func(commands string) func(*profiles) func() string {
		return func(p *profiles) func() string {
			send := p.dialRedis()
			return func() string { return send(strings.ReplaceAll(commands, "@", p.tenant+":")) }
		}
	}
	const entitlements = "/tenantry.v1.EntitlementService/"
	return map[string]func(*profiles) func() string{
		"profile":         overHTTP("/api/users/u0", ""),
		"status":          overHTTP("/api/users/u0/status", ""),
		"role":            overHTTP("/api/roles/r0/permissions", ""),
		"hierarchy":       overHTTP("/api/hierarchy/c0", ""),
		"config":          overHTTP("/api/configs/c0", ""),
		"entry":           overHTTP("/v1/tenants/TENANT/entries/credit-balance/u0", ""),
		"Get":             overHTTP(connectGet, `"kind":"user","key":"u0"`),
		"GetUserProfile":  overHTTP(entitlements+"GetUserProfile", `"userId":"u0"`),
		"GetHierarchy":    overHTTP(entitlements+"GetHierarchy", `"entityId":"c0"`),
		"RolePermissions": overHTTP(entitlements+"GetRolePermissions", `"roleId":"r0"`),
		"BatchGet": overHTTP(connectBatchGet,
			`"items":[{"kind":"user","key":"u0"},{"kind":"role","key":"r1"}]`),
		"GET":          overRedis("GET @user:u0"),
		"STRLEN":       overRedis("STRLEN @user:u0"),
		"TENANTRY.GET": overRedis("TENANTRY.GET @user:u0"),
		"MGET":         overRedis("MGET @user:u0 @role:r1 @user:u1"),
		"pipeline":     overRedis("GET @user:u0\r\nGET @user:u1\r\nGET @role:r1\r\nEXISTS @user:u2"),
		"transaction":  overRedis("MULTI\r\nGET @user:u0\r\nGET @user:u1\r\nEXEC"),
	}
}

func TestHotTenantIsReadFromCopies(t *testing.T) {
	t.Parallel()
	varying := regexp.MustCompile(`"(age|asOf|node)": ?"[^"]*"|age_ms :\d+`)
	for name, connect := range waysToRead() {
		for _, padding := range []int64{0, 20 << 10} {
			t.Run(fmt.Sprint(name, "/", padding), func(t *testing.T) {
				withProfiles(t, unaudited, func(p *profiles) {
					p.padding.Store(padding)
					read := connect(p)
					read() // the owner reads the origin
					want := varying.ReplaceAllString(read(), "")
					p.heat(func() { read() })
					hits := p.front.metric("tenantry_hot_reads_total")
					answers := p.front.metric("tenantry_answers_total")
					forwards := p.repeatAnswer(read, want, varying)
					hits = p.front.metric("tenantry_hot_reads_total") - hits
					answers = p.front.metric("tenantry_answers_total") - answers
					others := p.front.metric("tenantry_active_tenants")
					others += p.front.metric("tenantry_hot_decisions_total")
					if forwards > 0 || others > 0 || hits < 10 || hits != answers {
						p.Errorf("%d forwards, %d tenants or decisions, and %d of %d answers from copies",
							forwards, others, hits, answers)
					}
				})
			})
		}
	}
}

type freshnessOfGet struct {
	Freshness struct{ Age, Node, Token string }
}

func parseFreshness(r reply) (res freshnessOfGet, age time.Duration) {
	_ = json.Unmarshal([]byte(r.body), &res)
	age, _ = time.ParseDuration(res.Freshness.Age)
	return res, age
}

func TestCopyHasAnHonestAgeAndTTL(t *testing.T) {
	withProfiles(t, unaudited, func(p *profiles) {
		p.heatProfile()
		time.Sleep(30 * time.Second)
		res, ofCopy := parseFreshness(p.get(""))
		_, ofOwner := parseFreshness(p.get(`,"maxAge":"3600s"`))
		if res.Freshness.Node != p.front.name || ofCopy < ofOwner || ofCopy > ofOwner+time.Second {
			p.Errorf("%s answers with the age %v; want %s, and the owner's %v",
				res.Freshness.Node, ofCopy, p.front.name, ofOwner)
		}
		ttl := p.redis().PTTL(p.Context(), p.key(0)).Val()
		time.Sleep(10 * time.Second)
		if later := p.redis().PTTL(p.Context(), p.key(0)).Val(); later != ttl-10*time.Second {
			p.Errorf("the TTL is %v, and 10 s later %v", ttl, later)
		}
	})
}

func TestTokenOfACopyWorksAtEveryNode(t *testing.T) {
	withProfiles(t, unaudited, func(p *profiles) {
		p.read(0, "")
		p.second.client.Get(p.Context(), p.tenant, "user", "u0")
		p.heatProfile()
		res, _ := parseFreshness(p.get(""))
		after := fmt.Sprintf(`,"after":%q`, res.Freshness.Token)
		for _, n := range p.nodes {
			p.front = n
			if r := p.get(after); r.status != http.StatusOK {
				p.Errorf("%s: %d %s", n.name, r.status, r.body)
			}
		}
	})
}

// Each of these gets the owner's value while the copy is old. Plain reads then follow it.
func TestNewerValueEndsACopy(t *testing.T) {
	t.Parallel()
	overRedis := func(commands ...string) func(*profiles) string {
		return func(p *profiles) string {
			all := strings.ReplaceAll(strings.Join(commands, "\r\n"), "KEY", p.key(0))
			return p.dialRedis()(all)
		}
	}
	// The value of a Connect response is not text, so its version stands for it.
	ofConnect := func(r reply) string {
		return regexp.MustCompile(`"version":\s*"(\d+)"`).ReplaceAllString(r.body, `"version":$1}`)
	}
	const tracking = "HELLO 3\r\nCLIENT TRACKING ON"
	for name, read := range map[string]func(*profiles) string{
		"current":     func(p *profiles) string { return p.read(0, "?current=true").body },
		"maximum age": func(p *profiles) string { return p.read(0, "?maxAge=1h").body },
		"min_version": func(p *profiles) string { return ofConnect(p.get(`,"minVersion":3`)) },
		"after": func(p *profiles) string {
			res, _ := parseFreshness(p.get(""))
			return ofConnect(p.get(fmt.Sprintf(`,"after":%q`, res.Freshness.Token)))
		},
		"a current batch": func(p *profiles) string {
			const batch = `{"tenant":%q,"current":true,"items":[{"kind":"user","key":"u0"}]}`
			return ofConnect(p.send(p.tenant, connectBatchGet, fmt.Sprintf(batch, p.tenant)))
		},
		"CURRENT":            overRedis("TENANTRY.GET KEY CURRENT"),
		"a tracked GET":      overRedis(tracking, "GET KEY"),
		"a tracked MGET":     overRedis(tracking, "MGET KEY"),
		"a tracked pipeline": overRedis(tracking, "GET KEY7", "GET KEY"),
		"WATCH":              overRedis("WATCH KEY", "GET KEY"),
		"a session": func(p *profiles) string {
			library, err := client.New(client.Config{
				Nodes: []string{"http://" + p.front.RPC()}, Transport: p.transport,
				NearCache: client.NearCache{Tenants: []string{"*"}}, Logger: slog.New(slog.DiscardHandler),
			})
			if err != nil {
				p.Fatal(err)
			}
			p.cleanups = append(p.cleanups, library.Close)
			e, _ := library.Get(p.Context(), p.tenant, "user", "u0")
			return string(e.Value)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withProfiles(t, unaudited, func(p *profiles) {
				// A read that had to wait for the near caches' feed would let the other one catch up.
				p.dialRedis()(tracking, "GET "+p.key(9))
				p.outdateCopy()
				if got := read(p); !p.isLatest(got) {
					p.Fatalf("want version 3, got %s", got)
				}
				p.wantLatest()
				p.owner.feedDelay.Store(0)
				p.heatProfile()
			})
		})
	}
}

// A node with another ring takes the front node for an owner.
func TestPeerGetsNoCopy(t *testing.T) {
	withProfiles(t, unaudited, func(p *profiles) {
		p.outdateCopy()
		reads := fmt.Sprintf(`{"reads":[{"tenant":%q,"kind":"user","key":"u0"}]}`, p.tenant)
		r := p.send(p.tenant, "/tenantry.v1.PeerService/Get", reads,
			peers.SecretHeader, p.front.member.token())
		if !regexp.MustCompile(`"version":\s*"3"`).MatchString(r.body) {
			p.Errorf("want version 3, got %s", r.body)
		}
	})
}

func TestPipelineDoesNotStepBack(t *testing.T) {
	withProfiles(t, unaudited, func(p *profiles) {
		send := p.dialRedis()
		p.outdateCopy()
		get := "GET " + p.key(0)
		replies := send("GET "+p.key(1), get, "TENANTRY.GET "+p.key(0)+" CURRENT", get, "GET "+p.key(2),
			get, "MGET "+p.key(0))
		versions := regexp.MustCompile(`"u0","version":(\d)`).FindAllStringSubmatch(replies, -1)
		var got string
		for _, v := range versions {
			got += v[1]
		}
		if got != "13333" {
			p.Errorf("got the versions %s: %s", got, replies)
		}
	})
}

func TestRepairEndsACopy(t *testing.T) {
	t.Parallel()
	const cluster, audit = "/tenantry.v1.ClusterService/", "/tenantry.v1.AuditService/"
	call := func(procedure, fields string) func(*profiles) {
		return func(p *profiles) {
			r := p.send(p.tenant, procedure, fmt.Sprintf(`{"tenant":%q%s}`, p.tenant, fields))
			if r.status != http.StatusOK {
				p.Fatal(r.body)
			}
		}
	}
	for name, repair := range map[string]func(*profiles){
		"an entry": call(cluster+"InvalidateEntry", `,"kind":"user","key":"u0"`),
		"a kind":   call(audit+"InvalidateKind", `,"kind":"user"`),
		"a tenant": call(cluster+"DropTenant", ""),
		"an audit": func(p *profiles) {
			if _, err := p.front.client.AuditTenant(p.Context(), p.tenant, nil); err != nil {
				p.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withProfiles(t, unaudited, func(p *profiles) {
				p.heatProfile()
				p.owner.feedDelay.Store(int64(time.Second))
				p.version.Add(1)
				repair(p)
				p.wantLatest()
			})
		})
	}
}

// The copies lack the role, so they have no verdict to compare.
func TestCurrentDecisionEndsTheCopyOfItsBalance(t *testing.T) {
	withProfiles(t, unaudited, func(p *profiles) {
		balance := func() string { return p.entry("credit-balance/u0").body }
		p.heat(func() { balance() })
		p.heat(func() { p.send(p.tenant, "/api/credits/check/crm.leads.action1?userId=u0", "") })
		p.owner.feedDelay.Store(int64(lateFeed))
		p.service.debit(p.tenant, 0, 1)
		time.Sleep(10 * time.Millisecond)
		if r := p.authorize(0, 1, "&current=true"); !strings.Contains(r.body, "998") {
			p.Fatal(r.body)
		}
		if got := balance(); !strings.Contains(got, "998") {
			p.Errorf("a plain read gets %s", got)
		}
	})
}

func TestDecisionUsesNoCopyOfAPlainRead(t *testing.T) {
	withProfiles(t, unaudited, func(p *profiles) {
		read := func() { p.entry("credit-config/crm.leads.action1") }
		ask := func() { p.send(p.tenant, "/api/credits/check/crm.leads.action1", "") }
		p.heat(read)
		got := [...]int{p.forwardsDuring(ask), p.forwardsDuring(ask), p.forwardsDuring(read)}
		if got != [...]int{1, 0, 0} {
			p.Errorf("two decisions and a read have %v forwards, want only one for the first", got)
		}
	})
}

func TestKindWithoutEventsGetsNoCopy(t *testing.T) {
	t.Parallel()
	for _, override := range []string{"{topics: [], event: null}", "{class: on-demand}"} {
		file := noAudits + "kinds: {preset: crm-live, overrides: {user: " + override + "}}"
		t.Run(override, func(t *testing.T) {
			withProfiles(t, file, func(p *profiles) {
				p.heatUser(0)
				send := p.dialRedis()
				forwards := p.forwardsDuring(func() {
					for range 10 {
						p.read(0, "")
						send("GET " + p.key(0))
					}
				})
				if forwards < 20 {
					p.Errorf("%d of 20 reads were forwarded", forwards)
				}
			})
		})
	}
}

func TestReloadEndsTheCopiesOfReads(t *testing.T) {
	withProfiles(t, unaudited, func(p *profiles) {
		p.heatProfile()
		other, err := config.Options{}.Parse("c.yaml",
			[]byte("kinds: {preset: crm-live, overrides: {user: {document: {value: doc.notes}}}}"), nil)
		if err != nil {
			p.Fatal(err)
		}
		p.reload(p.front, func(cfg *config.Config) { cfg.Kinds = other.Kinds })
		hits := p.front.metric("tenantry_hot_reads_total")
		p.read(0, "")
		if p.front.metric("tenantry_hot_reads_total") > hits {
			p.Error("the copy has outlasted its kind")
		}
	})
}

func TestReadsOfCopiesEndWithinTheBound(t *testing.T) {
	t.Parallel()
	for name, fault := range feedFaults() {
		t.Run(name, func(t *testing.T) {
			withProfiles(t, unaudited, func(p *profiles) {
				p.heatProfile()
				fault(p.hotCluster)
				p.change()
				time.Sleep(defaults.Coherence.Bound)
				for range 20 {
					r := p.read(0, "")
					if !p.isLatest(r.body) && r.header.Get("Tenantry-Freshness") == "fresh" {
						p.Fatalf("got %s", r.body)
					}
					time.Sleep(500 * time.Millisecond)
				}
			})
		})
	}
}

// The profile changes at random, while the feed is late by turns. Readers overlap. No answer is
// beyond the bound, and none is older than one that had ended before it began.
func TestReadsOfCopiesNeverStepBack(t *testing.T) {
	version := regexp.MustCompile(`"version":(\d+)`)
	withProfiles(t, unaudited, func(p *profiles) {
		random := p.random("steps")
		var shown, reading atomic.Int64
		read := func(options string) {
			defer reading.Add(-1)
			floor := shown.Load()
			r := p.read(0, options)
			if r.header.Get("Tenantry-Freshness") != "fresh" {
				return
			}
			got, _ := strconv.ParseInt(version.FindStringSubmatch(r.body)[1], 10, 64)
			if got < floor {
				p.Errorf("version %d after %d, from %s", got, floor, r.header.Get("Tenantry-Node"))
			}
			raise(&shown, got)
		}
		for range 4000 {
			switch step := random.IntN(100); {
			case step < 2:
				p.change()
				due := p.version.Load()
				time.AfterFunc(defaults.Coherence.Bound, func() { raise(&shown, due) })
			case step < 4:
				delays := []time.Duration{0, 0, 100 * time.Millisecond, 2 * time.Second}
				p.owner.feedDelay.Store(int64(delays[random.IntN(len(delays))]))
			case step < 10:
				reading.Add(1)
				go read("?maxAge=1h")
			default:
				reading.Add(1)
				go read("")
			}
			time.Sleep(time.Duration(random.IntN(20)) * time.Millisecond)
		}
		p.await(10*time.Second, "all reads end", func() bool { return reading.Load() == 0 })
		if hits := p.front.metric("tenantry_hot_reads_total"); hits < 500 {
			p.Errorf("copies gave only %d answers", hits)
		}
	})
}

func raise(n *atomic.Int64, to int64) {
	for old := n.Load(); old < to && !n.CompareAndSwap(old, to); {
		old = n.Load()
	}
}
