package cache

import (
	"context"
	"strings"
	"testing"
	"time"
)

// rowTags is an origin whose ETags come from one row, and never change.
type rowTags struct{ FakeService }

const rowTag = `"row"`

func withRowTags(log *logBuffer) func(*Config) {
	return func(c *Config) {
		logTo(log)(c)
		c.Origin = guard(rowTags{serviceOf(c)})
	}
}

func (o rowTags) Item(ctx context.Context, tenant string, k *Kind,
	key, etag string) (Document, error) {
	d, err := o.FakeService.Item(ctx, tenant, k, key, etag)
	if d.ETag = rowTag; etag == rowTag {
		return Document{}, ErrNotModified
	}
	return d, err
}

func (o rowTags) Items(ctx context.Context, tenant string, k *Kind,
	after, etag string) ([]Document, ListResult, error) {
	if etag == rowTag {
		return nil, ListResult{}, ErrNotModified
	}
	docs, _, err := o.FakeService.Items(ctx, tenant, k, after, "")
	return docs, ListResult{ETag: rowTag}, err
}

// The first read after the event may come from a late replica, so the next ones lack one too.
func TestNoValidatorAfterAnEvent(t *testing.T) {
	for _, lag := range []time.Duration{0, time.Second, 9 * time.Second} {
		withOld(t, withRowTags(new(logBuffer)), func(f *fixture) {
			readAll := func() {
				f.read(f.cost, "k", ReadOptions{})
				f.read(f.user, "k", ReadOptions{})
			}
			readAll()
			f.invalidate(f.cost, "k", 0)
			f.invalidate(f.user, "k", 0)
			if lag > 0 {
				readAll()
				f.pass(lag)
				readAll()
			}
			f.origin.put("cost", "k", doc("new", 5))
			f.origin.put("user", "k", doc("new", 5))
			f.pass(time.Minute)
			for _, k := range []*Kind{f.cost, f.user} {
				if a, _ := f.read(k, "k", ReadOptions{}); string(a.Value) != "new" {
					f.Errorf("%s with a lag of %v: read %s", k.Name, lag, describe(a, nil))
				}
			}
		})
	}
}

func TestNoValidatorForTheListAfterAnEvent(t *testing.T) {
	for _, key := range []string{"k", "created"} {
		withOld(t, withRowTags(new(logBuffer)), func(f *fixture) {
			f.load()
			f.invalidate(f.cost, key, 0)
			f.pass(time.Millisecond)
			f.load() // from a late replica
			f.origin.put("cost", key, doc("new", 5))
			f.pass(time.Second)
			f.load()
			f.wantPeek(f.cost, key, "new fresh memory")
		})
	}
}

func TestKindWhoseValidatorsMissChangesSendsNone(t *testing.T) {
	for name, notice := range map[string]func(f *fixture){
		"an event and a read": func(f *fixture) {
			f.invalidate(f.cost, "k", 0)
			f.read(f.cost, "k", ReadOptions{})
		},
		"an event and a list": func(f *fixture) { f.invalidate(f.cost, "k", 0); f.load() },
		"an audit":            func(f *fixture) { f.tenant.Fetch(f.Context(), f.cost, "k") },
		"an audit of the list": func(f *fixture) {
			f.tenant.FetchList(f.Context(), f.cost, noWait, func(string, Answer) {})
		},
	} {
		t.Run(name, func(t *testing.T) {
			var log logBuffer
			withOld(t, withRowTags(&log), func(f *fixture) {
				now := ReadOptions{HasMaxAge: true}
				other := f.join()
				f.pass(time.Minute)
				for _, n := range []*fixture{f, other} {
					n.load()
					n.read(f.cost, "k", now)
				}
				f.read(f.user, "k", now)
				f.origin.put("cost", "k", doc("new", 5))
				other.wantWith(f.cost, "k", now, "old fresh origin")
				notice(f)
				f.pass(time.Second)

				other.wantWith(f.cost, "k", now, "new fresh origin")
				other.pass(time.Second)
				other.load()
				f.origin.put("cost", "k", doc("newer", 5))
				other.pass(time.Second)
				other.load()
				other.wantPeek(f.cost, "k", "newer fresh memory")
				f.read(f.user, "k", now)
				if last := f.origin.reads[len(f.origin.reads)-1]; last.etag == "" {
					f.Error("another kind has lost its validators")
				}
				if n := strings.Count(log.String(), "validator_weak"); n != 1 {
					f.Errorf("%d warnings:\n%s", n, &log)
				}
			})
		})
	}
}
