package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cluster/clustertest"
)

func testKey(b byte) []byte { return bytes.Repeat([]byte{b}, 32) }

// Three nodes take each step one after the other. After every change, the metadata of every node
// reaches the others, and none of them suspects or rejects another.
func TestKeysCanBeRotated(t *testing.T) {
	before, after := bytes.Repeat([]byte{1}, 16), testKey(2)
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		nodes := startCluster(t, net, 3, Config{Keys: [][]byte{before}})
		var version uint64
		for _, keys := range [][][]byte{{before, after}, {after, before}, {after}} {
			for _, changed := range nodes {
				if err := changed.SetKeys(keys); err != nil {
					t.Fatal(err)
				}
				for _, sender := range nodes {
					version++
					sender.setVersion(version)
					within(t, time.Second, "all nodes have the metadata", func() bool {
						return nodes[0].member(sender.cfg.Name).Version == fmt.Sprint(version) &&
							nodes[1].member(sender.cfg.Name).Version == fmt.Sprint(version) &&
							nodes[2].member(sender.cfg.Name).Version == fmt.Sprint(version)
					})
				}
				throughout(t, 15*time.Second, "no member is suspected", func() bool { // with a full exchange
					return allAlive(nodes, 3)
				})
			}
		}
		for _, n := range nodes {
			if n.countLines("WARN") > 0 || n.rejections(reasonKey) > 0 {
				t.Errorf("%s has warnings or rejected a peer", n.cfg.Name)
			}
		}
		late := start(t, net, 4, Config{Keys: [][]byte{before}})
		within(t, 10*time.Second, "the old key is refused", func() bool {
			return nodes[0].rejections(reasonKey) > 0 &&
				nodes[0].countLines("WARN", "peer rejected", "reason=key", "address=10.0.0.4") == 1
		})
		if err := late.SetKeys([][]byte{after}); err != nil {
			t.Fatal(err)
		}
		within(t, 10*time.Second, "the node joins with the new key", func() bool {
			return allAlive(append(nodes, late), 4)
		})
	})
}

func TestSetKeys(t *testing.T) {
	a, b, c := testKey(1), testKey(2), testKey(3)
	list := func(keys ...[]byte) [][]byte { return keys }
	n, err := New(complete(Config{Name: "a", Address: "a:1", Keys: list(a)}))
	if err != nil {
		t.Fatal(err)
	}
	for _, keys := range [][][]byte{
		list(a, b, c), list(a, c), list(b), list(c, b, a), list(a, a), list(a, b),
	} {
		if err := n.SetKeys(keys); err != nil {
			t.Fatal(err)
		}
		got := n.keyring.GetKeys()
		if len(keys) > 1 && bytes.Equal(keys[0], keys[1]) {
			keys = keys[:1]
		}
		if diff := cmp.Diff(keys, got); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	}
	if err := n.SetKeys(list(c, make([]byte, 5))); err == nil {
		t.Error("a short key is accepted")
	}
	if err := n.SetKeys(nil); !errors.Is(err, errEncryption) {
		t.Errorf("no keys: %v", err)
	}
	if diff := cmp.Diff(list(a, b), n.keyring.GetKeys()); diff != "" {
		t.Errorf("an error changed the keys (-want +got):\n%s", diff)
	}
	open, err := New(complete(Config{Name: "a", Address: "a:1"}))
	if err != nil {
		t.Fatal(err)
	}
	if err := open.SetKeys(list(a)); !errors.Is(err, errEncryption) {
		t.Errorf("first key: %v", err)
	}
	if err := open.SetKeys(nil); err != nil {
		t.Error(err)
	}
}
