package acceptance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
)

// guestNode is a node on a database of the application.
type guestNode struct {
	*nodetest.Process

	database string
	keys     atomic.Int64 // the last key of readLive
}

// act runs an action of a script. Without Tenantry, only its write remains.
//
//	serve DATABASE   starts a node and a reader; later actions concern that node
//	reads            waits until the node has read members and grants in the database
//	shows            changes a member, and waits until the node shows the change
//	follows          is shows with a proof, from memory, and with an empty outbox
func (a *application) act(action string) {
	database, isServe := strings.CutPrefix(action, "serve ")
	switch {
	case isServe:
		a.serve(database, a.server.URL("tenantry", database), "")
		a.keepReading()
	case action == "reads":
		if a.hasGuest {
			nodetest.Until(a.t, "the node reads", func() bool {
				return a.node.readLive(a.t.Context()) == nil
			})
		}
	case action == "shows" || action == "follows":
		a.change(action == "follows")
	default:
		a.t.Fatal("unknown action: " + action)
	}
}

// serve starts a node. The keys are more members of origin.postgres.
func (a *application) serve(database, url, keys string) {
	a.node = &guestNode{database: database}
	if !a.hasGuest {
		return
	}
	// The long timeout lets a read wait for a lock beyond deadlock_timeout.
	config := fmt.Sprintf("kinds: {file: %q}\norigin: {timeout: 5s, postgres: {url: %q, %s}}",
		filepath.Join(a.folder, "kinds.yaml"), url, keys)
	a.node.Process = nodetest.Rig{Config: config}.Start(a.t)
}

// readLive asks for a new key, so the node must read the database.
func (n *guestNode) readLive(ctx context.Context) error {
	_, err := n.Client.Get(ctx, "1", "live", fmt.Sprint(n.keys.Add(1)))
	if errors.Is(err, client.ErrNotFound) {
		return nil
	}
	return err
}

// keepReading reads until the test ends. Reads may fail, because scripts lock and rename tables.
func (a *application) keepReading() {
	if !a.hasGuest {
		return
	}
	var reader sync.WaitGroup
	n, ctx := a.node, a.t.Context()
	reader.Go(func() {
		for {
			n.readLive(ctx)
			n.Client.Get(ctx, "1", "event", "1")
			n.Client.Get(ctx, "1", "account", "1")
			select {
			case <-time.After(20 * time.Millisecond):
			case <-ctx.Done():
				return
			}
		}
	})
	a.t.Cleanup(reader.Wait)
}

// change gives member 1 a credit. The TTL outlasts the test, so it cannot hide a lost change.
func (a *application) change(withProof bool) {
	actor := "writer0@" + a.node.database
	await := func(credits string) {
		if !a.hasGuest {
			return
		}
		nodetest.Until(a.t, "the node shows "+credits+" credits", func() bool {
			entry, err := a.node.Client.Get(a.t.Context(), "1", "member", "1")
			var member struct{ Credits json.Number }
			if err != nil || json.Unmarshal(entry.Value, &member) != nil {
				return false
			}
			if member.Credits.String() != credits {
				return false
			}
			isFresh := entry.Freshness.GetState() == tenantryv1.Freshness_FRESH
			isKept := entry.Freshness.GetSource() != tenantryv1.Freshness_ORIGIN
			return !withProof || (isFresh && isKept && a.node.Metric("tenantry_outbox_proven") == 1)
		})
	}
	if withProof {
		a.awaitRelay()
	}
	await(a.value(actor, "select credits from members where id = 1"))
	await(a.value(actor, "update members set credits = credits + 1 where id = 1 returning credits"))
	if withProof {
		a.awaitRelay()
	}
}

// awaitRelay waits for an empty outbox. Each tenth of its rows gets a new deadline.
func (a *application) awaitRelay() {
	if !a.hasGuest {
		return
	}
	count := func() float64 {
		const sql = "select count(*) from tenantry_outbox.outbox"
		return a.node.Number(a.value("postgres0@"+a.node.database, sql), "")
	}
	all := count()
	for tenths := 9.0; tenths >= 0; tenths-- {
		nodetest.Until(a.t, "the node empties the outbox", func() bool {
			return count() <= all*tenths/10
		})
	}
}
