package rpc_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/rpc"
)

// item is the answer to an item of a batch.
type item struct {
	Decision bool
	Context  struct {
		Error *struct {
			Status  int
			Message string
		}
	}
}

func (i item) String() string {
	if e := i.Context.Error; e != nil {
		field, _, _ := strings.Cut(e.Message, ":")
		return fmt.Sprintf("{%t %d %s}", i.Decision, e.Status, field)
	}
	return fmt.Sprintf("{%t}", i.Decision)
}

// evaluate returns the status of a call of AuthZEN, and its decisions or its error.
func (h *harness) evaluate(t *testing.T, endpoint, body string) string {
	t.Helper()
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost,
		h.url+"/v1/tenants/"+endpoint, strings.NewReader(body))
	req.Header = http.Header{
		"Authorization": {"Bearer proxy"}, "X-Request-Id": {"r1"},
		"Content-Type": {"application/json; charset=utf-8"},
	}
	res, err := h1(t).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	var answer struct {
		Decision    *bool
		Evaluations []item
		Error       string
	}
	text, _ := io.ReadAll(res.Body)
	if err := json.Unmarshal(text, &answer); err != nil || res.Header.Get("X-Request-ID") != "r1" {
		t.Errorf("%s: got %v %s", body, res.Header, text)
	}
	switch {
	case answer.Error != "":
		field, _, _ := strings.Cut(answer.Error, ":")
		return res.Status[:4] + field
	case answer.Decision != nil:
		return fmt.Sprint(res.StatusCode, *answer.Decision)
	}
	return fmt.Sprint(res.StatusCode, answer.Evaluations)
}

func subject(id string) string          { return `"subject":{"type":"user","id":"` + id + `"}` }
func action(name string) string         { return `"action":{"name":"` + name + `"}` }
func objectOf(members ...string) string { return "{" + strings.Join(members, ",") + "}" }

const lead = `"resource":{"type":"lead","id":"7"}`

func TestAuthZENEvaluation(t *testing.T) {
	const onlyStale = "503 the answer is yes, but it rests on stale values; check the origin"
	h := serveGateway(t, rpc.Gateway{})
	ann, create := subject("ann"), action("crm.leads.create")
	route := func(method, id string) string {
		return action(method) + `,"resource":{"type":"route","id":"` + id + `"}`
	}
	for body, want := range map[string]string{
		objectOf(ann, create, lead):                                      "200 true",
		objectOf(ann, create, lead, `"context":{"a":1},"evaluations":7`): "200 true",
		objectOf(ann, action("crm.deals.close"), lead):                   "200 false",
		objectOf(subject("bob"), create, lead, `"SUBJECT":{"id":"ann"}`): "200 false",
		objectOf(ann, route("GET", "/leads/7")):                          "200 true",
		objectOf(ann, route("GET", "/leads/{id}")):                       "200 true",
		objectOf(ann, route("GET", "/leads/{leadId}")):                   "200 true",
		objectOf(subject("bob"), route("GET", "/leads/{id}")):            "200 false",
		objectOf(subject("bob"), route("GET", "/public/{rest...}")):      "200 true",
		objectOf(ann, route("GET", "/public/../leads/7")):                "200 false",
		objectOf(ann, route("DELETE", "/leads/{id}")):                    "200 false",
		objectOf(subject("sam"), route("GET", "/leads/7")):               onlyStale,
		objectOf(create, lead):                                           "400 subject.type",
		objectOf(`"subject":{"type":"user","id":7}`, create, lead):       "400 subject.id",
		objectOf(`"subject":"ann"`, create, lead):                        "400 subject",
		objectOf(subject(""), create, lead):                              "400 subject.id",
		objectOf(ann, lead):                                              "400 action.name",
		objectOf(ann, `"action":{"name":"a","properties":1}`, lead):      "400 action.properties",
		objectOf(ann, create, `"resource":{"type":"lead"}`):              "400 resource.id",
		objectOf(ann, create, lead, `"context":[]`):                      "400 context",
		objectOf(ann, create, lead) + "{}":                               "400 body",
		objectOf(subject("\xff"), create, lead):                          "400 body",
		objectOf(ann, create, lead) + strings.Repeat(" ", 1<<20):         "400 body",
		"": "400 body", "null": "400 body",
	} {
		if got := h.evaluate(t, "T/access/v1/evaluation", body); got != want {
			t.Errorf("%.200s: got %s, want %s", body, got, want)
		}
	}
	public := objectOf(ann, route("GET", "/public/a"))
	if got := h.evaluate(t, "other/access/v1/evaluation", public); got != "403 tenant" {
		t.Errorf("a public route of another tenant: %s", got)
	}
}

func TestAuthZENEvaluations(t *testing.T) {
	h := serveGateway(t, rpc.Gateway{})
	yes, no, unavailable := "{}", objectOf(subject("bob")), objectOf(subject("lou"))
	batch := func(semantic string, items ...string) string {
		members := []string{
			subject("ann"), action("crm.leads.create"), lead,
			`"evaluations":[` + strings.Join(items, ",") + "]",
		}
		if semantic != "" {
			members = append(members, `"options":{"evaluations_semantic":"`+semantic+`"}`)
		}
		return objectOf(members...)
	}
	const noAnswer = "503 the origin is unavailable, and no cached value may be served"
	for body, want := range map[string]string{
		batch(""):                                         "200 true",
		batch("", yes):                                    "200 [{true}]",
		batch("", yes, no, yes):                           "200 [{true} {false} {true}]",
		batch("execute_all", no, yes):                     "200 [{false} {true}]",
		batch("deny_on_first_deny", yes, no, yes):         "200 [{true} {false}]",
		batch("permit_on_first_permit", no, yes, no):      "200 [{false} {true}]",
		batch("permit_on_first_permit", yes, unavailable): "200 [{true}]",
		batch("deny_on_first_deny", unavailable, no):      noAnswer,
		batch("", yes, unavailable):                       noAnswer,
		batch("first", yes):                               "400 options.evaluations_semantic",
		batch("", strings.Repeat("{},", 200)+"{}"):        "400 evaluations",

		batch("", yes, "7", yes):              "200 [{true} {false 400 evaluations[1]} {true}]",
		batch("", `{"subject":{"id":"bob"}}`): "200 [{false 400 evaluations[0].subject.type}]",
		batch("", objectOf(subject("")), yes): "200 [{false 400 subject.id} {true}]",
		batch("deny_on_first_deny", "7", yes): "200 [{false 400 evaluations[0]}]",
		batch("", "7", unavailable):           noAnswer,
	} {
		if got := h.evaluate(t, "t/access/v1/evaluations", body); got != want {
			t.Errorf("%.300s: got %s, want %s", body, got, want)
		}
	}
}

func TestAuthZENMetadata(t *testing.T) {
	h := serveGateway(t, rpc.Gateway{})
	for base, headers := range map[string][]string{
		h.url:                     nil,
		"https://pdp.example.com": {"X-Forwarded-Proto", "https", "X-Forwarded-Host", "pdp.example.com"},
	} {
		_, body := h.get(t, "/.well-known/authzen-configuration/v1/tenants/T", headers...)
		want := strings.ReplaceAll(`{"access_evaluation_endpoint":"BASE/access/v1/evaluation",`+
			`"access_evaluations_endpoint":"BASE/access/v1/evaluations","policy_decision_point":"BASE"}`,
			"BASE", base+"/v1/tenants/T")
		if body != want {
			t.Errorf("got %s, want %s", body, want)
		}
	}
	if res, _ := h.get(t, "/v1/tenants/t/access/v1/evaluation"); res.Header.Get("Allow") != "POST" {
		t.Errorf("GET of an evaluation: %s", res.Status)
	}
}

func TestAuthZENComparesTheTenantOfAPath(t *testing.T) {
	h := serveGateway(t, rpc.Gateway{TenantFrom: rpc.TenantSource{Wildcard: "org"}})
	for org, want := range map[string]bool{
		"T": true, "{org}": true, "{orgId}": true, "t2": false, "{x}t2": false, "%7Bx%7D": false,
	} {
		body := objectOf(subject("ann"), action("POST"),
			`"resource":{"type":"route","id":"/orgs/`+org+`/leads"}`)
		if got := h.evaluate(t, "t/access/v1/evaluation", body); got != fmt.Sprint(200, want) {
			t.Errorf("%s: got %s, want %t", org, got, want)
		}
	}
}
