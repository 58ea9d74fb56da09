package measure

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// This file has the origin for the plain reads of BenchmarkScaleOut, and verifies their answers.

// firstUnknownUser is the lowest number without a profile.
const firstUnknownUser = 1_000_000_000

// profileOrigin adds profiles to a [scaleOrigin]. All tenants number their users from 0, so a node
// that mixes up tenants gives a wrong answer. Only the users of the population have a status.
type profileOrigin struct {
	*scaleOrigin

	contacts string        // fills each profile
	bound    time.Duration // of the staleness of a fresh answer

	mu      sync.RWMutex
	changes map[profileKey]profileChanges
}

type profileKey struct{ tenant, user int }

// profileChanges is the history of a profile. The first change has version 2.
type profileChanges struct {
	committed int
	published []time.Time // when Redis acknowledged each event
}

// newProfileOrigin returns an origin whose profiles have about the given number of bytes.
func newProfileOrigin(base *scaleOrigin, size int) *profileOrigin {
	o := &profileOrigin{
		scaleOrigin: base,
		bound:       config.Default().Coherence.Bound,
		changes:     make(map[profileKey]profileChanges),
	}
	var contacts []string
	for len(o.profile(profileKey{}, 1)) < size {
		const format = `{"id":%[1]d,"label":"Office %[1]d","phone":"+1 555 01%02[1]d"}`
		contacts = append(contacts, fmt.Sprintf(format, len(contacts)))
		o.contacts = strings.Join(contacts, ",")
	}
	return o
}

func (o *profileOrigin) profile(k profileKey, version int) string {
	const format = `{"userId":"%d","tenantId":"%d","version":%d,"contacts":[%s]}`
	return fmt.Sprintf(format, k.user, k.tenant, version, o.contacts)
}

func userStatus(k profileKey, version int) string {
	const format = `{"userId":"%d","status":"active","roles":["%d"],"version":%d}`
	return fmt.Sprintf(format, k.user, k.tenant*userStride, version)
}

func (o *profileOrigin) history(k profileKey) profileChanges {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.changes[k]
}

func (o *profileOrigin) version(k profileKey) int { return o.history(k).committed + 1 }

// handler returns the service behind the preset crm-events.
func (o *profileOrigin) handler() http.Handler {
	serveItem := func(document func(profileKey, int) string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			var k profileKey
			k.tenant, _ = strconv.Atoi(r.PathValue("tenant"))
			k.user, _ = strconv.Atoi(r.PathValue("user"))
			w.Header().Set("Content-Type", "application/json")
			if k.user >= firstUnknownUser {
				w.WriteHeader(http.StatusNotFound)
				fmt.Fprint(w, `{"error":"no such user"}`)
				return
			}
			fmt.Fprint(w, document(k, o.version(k)))
		}
	}
	mux := http.NewServeMux()
	mux.Handle("/", o.scaleOrigin)
	mux.Handle("/api/tenants/{tenant}/users/{user}", serveItem(o.profile))
	mux.Handle("/api/tenants/{tenant}/user-status/{user}", serveItem(userStatus))
	mux.HandleFunc("/api/tenants/{tenant}/user-status", o.serveStatuses)
	return mux
}

func (o *profileOrigin) serveStatuses(w http.ResponseWriter, r *http.Request) {
	tenant, _ := strconv.Atoi(r.PathValue("tenant"))
	items := make([]string, o.users)
	for user := range items {
		k := profileKey{tenant, user}
		items[user] = userStatus(k, o.version(k))
	}
	fmt.Fprintf(w, "[%s]", strings.Join(items, ","))
}

// changing returns a function that changes profiles, and then publishes their events.
func (o *profileOrigin) changing(bus *redis.Client) commitFunc {
	return func(ctx context.Context, asked []scaleQuestion) error {
		events := bus.Pipeline()
		for _, q := range asked {
			k := profileKey{q.tenant, q.user}
			version := o.commit(k)
			event := fmt.Sprintf(`{"version":%d,"data":%s}`, version, userStatus(k, version))
			events.Publish(ctx, fmt.Sprintf("crm:%d:users", k.tenant), event)
		}
		if _, err := events.Exec(ctx); err != nil {
			return err
		}
		now := time.Now()
		for _, q := range asked {
			o.acknowledge(profileKey{q.tenant, q.user}, now)
		}
		return nil
	}
}

// commit changes a profile, and returns its new version.
func (o *profileOrigin) commit(k profileKey) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	history := o.changes[k]
	history.committed++
	o.changes[k] = history
	return history.committed + 1
}

// acknowledge records that the next event of a profile has reached Redis.
func (o *profileOrigin) acknowledge(k profileKey, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	history := o.changes[k]
	history.published = append(history.published, now)
	o.changes[k] = history
}

// verify is the [verifyFunc] for profiles. An answer must equal a document that the origin has had.
// A fresh one must have each change that was published at least the bound before the question.
func (o *profileOrigin) verify(q scaleQuestion, a *scaleAnswer, sent time.Time) error {
	k := profileKey{q.tenant, q.user}
	if k.user >= firstUnknownUser {
		if a.profile != nil {
			return fmt.Errorf("the unknown user %+v has the profile %.80s", k, a.profile)
		}
		return nil
	}

	history := o.history(k)
	version := numberAfter(a.profile, `"version":`)
	isCommitted := version >= 1 && version <= history.committed+1
	if !isCommitted || string(a.profile) != o.profile(k, version) {
		return fmt.Errorf("the profile of %+v is %.80q, after %d changes",
			k, a.profile, history.committed)
	}
	due, _ := slices.BinarySearchFunc(history.published, sent.Add(-o.bound), time.Time.Compare)
	if a.isFresh && version <= due {
		return fmt.Errorf("the profile of %+v is fresh at version %d, %v after the next event",
			k, version, sent.Sub(history.published[version-1]))
	}
	return nil
}

func TestScaleOutVerifiesProfiles(t *testing.T) {
	o := newProfileOrigin(newScaleOrigin(population{tenants: 2, users: 2}), 200)
	ann := profileKey{tenant: 1, user: 1}
	unknown := profileKey{tenant: 1, user: firstUnknownUser}
	published := time.Now()
	o.commit(ann)
	o.acknowledge(ann, published)
	late := o.bound + time.Millisecond

	for _, c := range []struct {
		name             string
		asked            profileKey
		answer           string // empty: the user does not exist
		afterEvent       time.Duration
		isStale, isWrong bool
	}{
		{name: "the newest version", asked: ann, answer: o.profile(ann, 2), afterEvent: late},
		{name: "old within the bound", asked: ann, answer: o.profile(ann, 1), afterEvent: o.bound},
		{name: "old and stale", asked: ann, answer: o.profile(ann, 1), afterEvent: late, isStale: true},
		{name: "old and fresh", asked: ann, answer: o.profile(ann, 1), afterEvent: late, isWrong: true},
		{name: "a future version", asked: ann, answer: o.profile(ann, 3), isWrong: true},
		{name: "another tenant", asked: ann, answer: o.profile(profileKey{0, 1}, 1), isWrong: true},
		{name: "another user", asked: ann, answer: o.profile(profileKey{1, 0}, 1), isWrong: true},
		{name: "cut off", asked: ann, answer: o.profile(ann, 2)[:100], isWrong: true},
		{name: "a missing profile", asked: ann, isWrong: true},
		{name: "an unknown user", asked: unknown},
		{name: "an invented user", asked: unknown, answer: o.profile(unknown, 1), isWrong: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			q := scaleQuestion{tenant: c.asked.tenant, user: c.asked.user}
			a := scaleAnswer{isFresh: !c.isStale}
			if c.answer != "" {
				a.profile = []byte(c.answer)
			}
			err := o.verify(q, &a, published.Add(c.afterEvent))
			if (err != nil) != c.isWrong {
				t.Errorf("got the error %v, want one: %t", err, c.isWrong)
			}
		})
	}
}
