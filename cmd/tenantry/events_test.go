package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/eventcheck"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/load"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// checkWhile runs events check while publish publishes, and then ends it as Ctrl-C does. Its report
// contains everything that was published before.
func checkWhile(t *testing.T, r *redistest.Server,
	publish func(publish func(channel, message string)), args ...string) result {
	t.Helper()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	args = append([]string{"events", "check", "--redis", r.Addr(), "--for", "1h"}, args...)
	check := patient.launch(ctx, "", args...)
	listening := func() bool { return r.Client().PubSubNumPat(t.Context()).Val() == 1 }
	until(t, "the command listens", listening)
	publish(func(channel, message string) {
		if err := r.Client().Publish(t.Context(), channel, message).Err(); err != nil {
			t.Error(err)
		}
	})
	until(t, "the command listens still or again", listening)
	interrupt()
	return check.wait()
}

// goodEvent returns an event without problems.
func goodEvent(sequence int) string {
	return fmt.Sprintf(`{"version":7,"source":"w-1","sequence":%d,`+
		`"data":{"operationCode":"crm.leads.create","newValue":3.0}}`, sequence)
}

func TestEventsCheck(t *testing.T) {
	t.Parallel()
	r := redistest.Start(t)
	t.Run("good", func(t *testing.T) {
		got := checkWhile(t, r, func(publish func(channel, message string)) {
			publish("crm:123:credit-configs", goodEvent(1))
			publish("crm:123:credit-configs", goodEvent(2))
			publish("crm:~beat:XYZ", "beat")
			publish("crmx:123:credit-configs", "of another namespace")
		})
		got.expect(t, 0, "2 events, 200 bytes, 1 topics\n", "")
		got.expect(t, 0, "credit-configs: good\n", "")
	})
	t.Run("nothing", func(t *testing.T) {
		checkWhile(t, r, func(func(channel, message string)) {}).expect(t, 0,
			"No events.", "")
	})
	t.Run("every problem", func(t *testing.T) {
		got := checkWhile(t, r, publishProblems, "-o", "json")
		got.expect(t, 1, `"verdict": "refused"`, "")
		var report eventcheck.Report
		if err := json.Unmarshal([]byte(got.out), &report); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(problemsReport, report, cmpopts.IgnoreFields(eventcheck.Topic{}, "Bytes",
			"Advice", "Examples"), cmpopts.IgnoreFields(eventcheck.Report{}, "Bytes")); diff != "" {
			t.Errorf("report (-want +got):\n%s", diff)
		}
		text := checkWhile(t, r, publishProblems)
		for _, part := range []string{
			"roles (role)\n",
			"  - 1 refused as no_key, each a doubt about the tenant: name the changed item in data\n",
			"e.g. foreign_tenant: crm:123:roles {\"tenantId\":\"124\"",
			"1 set a value without a version: it stays PROVISIONAL",
			"rolls\n  - 1 ignored, because no kind has this topic",
			`e.g. ignored: crm:123:rolls \x1b[2J`, "1 gaps in a sequence",
		} {
			text.expect(t, 1, part, "")
		}
	})
	t.Run("other members", func(t *testing.T) {
		got := checkWhile(t, r, func(publish func(channel, message string)) {
			publish("crm:123:roles", `{"tenant_id":"123","rev":7,"payload":{"roleId":"r"}}`)
			publish("crm:roles:123", `{"data":{"roleId":"r"}}`)
			publish("crm:123:Role", `{"data":{"roleId":"r"}}`)
		})
		for _, part := range []string{
			"Nodes apply 0 of 1 samples. With this configuration they apply 1:\n\nkinds:\n  envelope:\n" +
				"    tenant: event.tenant_id\n    version: event.rev\n    data: event.payload\n",
			"(topic:tenant)\n  - 1 ignored, because the channel names the topic before the tenant",
			"Role\n  - 1 ignored, because no kind has this topic: publish on roles",
		} {
			got.expect(t, 1, part, "")
		}
	})
	t.Run("one tenant", func(t *testing.T) {
		checkWhile(t, r, publishProblems, "--tenant", "good").expect(t, 0, "1 events", "")
	})
	t.Run("the connection breaks", func(t *testing.T) {
		checkWhile(t, r, func(func(channel, message string)) {
			r.Client().ClientKillByFilter(t.Context(), "type", "pubsub")
		}).expect(t, 0, "The connection failed 1 times, so events may be missing.", "")
	})
	t.Run("Redis restarts", func(t *testing.T) {
		r := redistest.Start(t)
		// Each attempt to connect counts while Redis is down.
		checkWhile(t, r, func(func(channel, message string)) { r.Restart() }).expect(t, 0,
			" times, so events may be missing.", "")
	})
}

func publishProblems(publish func(channel, message string)) {
	publish("crm:good:credit-configs", goodEvent(1))
	publish("crm:123:credit-configs", goodEvent(1))
	publish("crm:123:credit-configs", goodEvent(70)) // a gap
	publish("crm:123:credit-configs", specEvent)
	publish("crm:123:roles", `{"data":{}}`)
	publish("crm:123:roles", `{"tenantId":"124","data":{"roleId":"x"}}`)
	publish("crm:123:roles", `{"data":{"roleId":"x"}`)
	publish("crm:12!3:roles", `{"data":{"roleId":"x"}}`)
	publish("crm:123:roles", strings.Repeat("x", kinds.MaxEvent+1))
	publish("crm:123:roles", `{"version":8,"data":{"roleId":"x"}}`)
	publish("crm:123:roles", `{"deleted":true,"data":{"roleId":"x"}}`)
	publish("crm:123:roles", `{"eventType":"tenant-deleted"}`)
	publish("crm:123:users", `{"data":{"userId":"x"}}`)
	publish("crm:123:hierarchy", `{"data":{"entityId":"x"}}`)
	publish("crm:123:rolls", "\x1b[2J")
	publish("crm:123", "no topic")
}

var problemsReport = eventcheck.Report{
	Events: 16, Refused: 5, Interruptions: []string{},
	Topics: []*eventcheck.Topic{
		{
			Topic: "roles", Kinds: []string{"role"}, Verdict: "refused", Events: 8, Unversioned: 2,
			Unsequenced: 3, Invalidating: 1,
			Refused: map[string]uint64{
				"no_key": 1, "foreign_tenant": 1, "malformed": 1, "bad_tenant": 1, "oversized": 1,
			},
		},
		{Topic: "(none)", Kinds: []string{}, Verdict: "ignored", Events: 1, Refused: map[string]uint64{}},
		{Topic: "rolls", Kinds: []string{}, Verdict: "ignored", Events: 1, Refused: map[string]uint64{}},
		{
			Topic: "credit-configs", Kinds: []string{"credit-config"}, Verdict: "improvable", Events: 4,
			Provisional: 1, Unversioned: 1, Unsequenced: 1,
			Gaps: 1, Refused: map[string]uint64{},
		},
		{Topic: "hierarchy", Kinds: []string{"hierarchy"}, Verdict: "improvable", Events: 1,
			Unversioned: 1, Unsequenced: 1, Refused: map[string]uint64{}},
		{
			Topic: "users", Kinds: []string{"user-status", "user"}, Verdict: "improvable", Events: 1,
			Unversioned: 1, Unsequenced: 1, Invalidating: 1,
			Refused: map[string]uint64{},
		},
	},
}

// TestLookAround finds the events of another namespace.
func TestLookAround(t *testing.T) {
	t.Parallel()
	r := redistest.Start(t)
	const want = "  shop:123:roles\n\nThis configuration follows them:\n\nredis:\n  namespace: shop\n"
	var publishing sync.WaitGroup
	t.Cleanup(publishing.Wait)
	publishing.Go(func() {
		load.Every(t.Context(), 5*time.Millisecond,
			func() { r.Client().Publish(t.Context(), "shop:123:roles", "{}") })
	})
	until(t, "the command names the namespace", func() bool {
		got := tenantry("", "events", "check", "--redis", r.Addr(), "--for", "300ms")
		return strings.Contains(got.out, want)
	})
}

func TestEventsCheckErrors(t *testing.T) {
	t.Parallel()
	r := redistest.Start(t)
	tenantry("", "events", "check", "--redis", "127.0.0.1:1").expect(t, 3, "",
		"is Redis at 127.0.0.1:1?")
	tenantry("", "events", "check", "-o", "xml").expect(t, 2, "", "text or json")
	tenantry("", "events", "check", "--for", "0s").expect(t, 2, "", "--for")
	tenantry("", "events", "check", "--tenant", "a:b").expect(t, 2, "", "--tenant")
	tenantry("", "events", "check", "--config", "/none").expect(t, 2, "", "/none")
	tenantry("", "events").expect(t, 0, "check", "")
	if err := r.Client().Do(t.Context(), "ACL", "SETUSER", "bus", "on", ">secret", "resetchannels",
		"&crm:123:*", "+psubscribe", "+ping").Err(); err != nil {
		t.Fatal(err)
	}
	conf := file(t, "bus.yaml",
		fmt.Sprintf("redis: {addresses: [%q], username: bus, password: secret}\n", r.Addr()))
	tenantry("", "events", "check", "--config", conf).expect(t, 3, "",
		"needs +psubscribe on exactly the pattern crm:*")
	tenantry("", "events", "check", "--config", conf, "--tenant", "123", "--for", "10ms").
		expect(t, 0, "No events", "")
	if err := r.Client().Do(t.Context(), "ACL", "SETUSER", "bus", "&crm:*").Err(); err != nil {
		t.Fatal(err)
	}
	tenantry("", "events", "check", "--config", conf, "--tenant", "124", "--for", "10ms").
		expect(t, 0, "No events", "")
}

// TestWrongServers has servers that accept events and subscriptions, but are not the bus.
func TestWrongServers(t *testing.T) {
	t.Parallel()
	master := redistest.Start(t, "--repl-diskless-sync-delay", "0")
	sentinel := redistest.StartSentinel(t, master)
	host, port, _ := strings.Cut(master.Addr(), ":")
	replica := redistest.Start(t, "--replicaof", host, port)
	lost := redistest.Start(t, "--replicaof", host, redistest.FreePort(t))
	for server, want := range map[*redistest.Server]string{
		sentinel: "is a sentinel", replica: "is a replica", lost: "is a replica",
	} {
		// The command tries until its timeout, and knows the reason only after a whole attempt.
		for timeout := 100 * time.Millisecond; ; timeout *= 2 {
			got := tenantry("{}", "publish", "123", "roles", "--redis", server.Addr(), "--timeout",
				timeout.String())
			if !strings.Contains(got.errs, "not acknowledged") || timeout > 10*time.Second {
				got.expect(t, 3, "", server.Addr()+" "+want)
				break
			}
		}
	}
	check := func(server *redistest.Server) result {
		return tenantry("", "events", "check", "--redis", server.Addr(), "--for", "10ms")
	}
	check(sentinel).expect(t, 3, "", "is a sentinel; connect to the master")
	check(lost).expect(t, 3, "", "has lost its master")
	end := time.Now().Add(time.Minute)
	for check(replica).status != 0 { // until it has found its master
		if time.Now().After(end) {
			t.Fatal("events check refuses a replica with a master")
		}
	}
}

func TestIsTerminal(t *testing.T) {
	t.Parallel()
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	regular, err := os.Open("events_test.go")
	if err != nil {
		t.Fatal(err)
	}
	defer regular.Close()
	if isTerminal(&lockedBuffer{}) || isTerminal(regular) || !isTerminal(null) {
		t.Error("only a character device counts as a terminal")
	}
}

func TestPublishAddsMembers(t *testing.T) {
	t.Parallel()
	r := redistest.Start(t)
	pubsub := r.Client().PSubscribe(t.Context(), "*")
	t.Cleanup(func() { _ = pubsub.Close() })
	if _, err := pubsub.Receive(t.Context()); err != nil {
		t.Fatal(err)
	}
	published := func(in string, args ...string) (got []string) {
		t.Helper()
		args = append([]string{"publish", "123", "roles", "--redis", r.Addr()}, args...)
		res := patient.tenantry(in, args...)
		res.expect(t, 0, "to 1 subscribers", "")
		for range strings.Count(res.out, "\n") {
			m, err := pubsub.ReceiveMessage(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, m.Payload)
		}
		return got
	}
	for _, test := range []struct {
		in   string
		args []string
		want []string
	}{
		{"{}\n", nil, []string{"{}\n"}},
		{" {} ", []string{"--version", "0"}, []string{`{"version":0}`}},
		{`{ "data":{}}`, []string{
			"--event-id", `a"b`, "--source", "s", "--sequence", "18446744073709551615",
		}, []string{`{ "data":{},"eventId":"a\"b","source":"s","sequence":18446744073709551615}`}},
		{`{"eventId":"a"}`, []string{"--event-id", "b"}, []string{`{"eventId":"a","eventId":"b"}`}},
		{"{}\n\n{\"data\":{}}\r\n", []string{"--lines", "--source", "s", "--sequence", "4"},
			[]string{`{"source":"s","sequence":4}`, `{"data":{},"source":"s","sequence":5}`}},
	} {
		if diff := cmp.Diff(test.want, published(test.in, test.args...)); diff != "" {
			t.Errorf("published (-want +got):\n%s", diff)
		}
	}
	for in, args := range map[string][]string{
		`{"version":1}`: {"--version", "2"}, "[]": {"--version", "2"}, "": {"--event-id", "x"},
		"{}":       {"--sequence", "1"},
		"{}\n[]\n": {"--lines"}, "{ }": {"--source", strings.Repeat("x", 513), "--sequence", "1"},
	} {
		patient.tenantry(in, append([]string{"publish", "123", "roles", "--redis", r.Addr()},
			args...)...).expect(t, 2, "", "tenantry: ")
	}
	if err := r.Client().Do(t.Context(), "ACL", "SETUSER", "default", "-publish").Err(); err != nil {
		t.Fatal(err)
	}
	patient.tenantry("{}", "publish", "123", "roles", "--redis", r.Addr()).
		expect(t, 3, "", "needs +publish")
}

func TestPublishJudgesAsNodes(t *testing.T) {
	t.Parallel()
	r := redistest.Start(t)
	conf := file(t, "bus.yaml", fmt.Sprintf("redis: {addresses: [%q]}\n", r.Addr()))
	const noKey = `{"data":{"permissions":[]}}`
	held := tenantry(`{"data":{"roleId":"r"}}`+"\n"+noKey, "publish", "123", "roles", "--lines",
		"--config", conf)
	if held.expect(t, 2, "", "no_key"); held.out != "" {
		t.Errorf("one bad event must hold back all: %s", held.out)
	}
	tenantry(noKey, "publish", "123", "roles", "--redis", r.Addr()).
		expect(t, 0, "published", "warning: nodes with the default kinds would refuse")
	tenantry(noKey, "publish", "123", "rolls", "--config", conf).
		expect(t, 0, "published", `warning: unknown topic "rolls"`)
}
