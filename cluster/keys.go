package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/memberlist"
)

// errEncryption means that [Cluster.SetKeys] cannot start or end the encryption, because nodes with
// and without keys do not understand each other. Restart all nodes with the new keys.
var errEncryption = errors.New("encryption of the gossip cannot start or end while a node runs; " +
	"restart all nodes")

// SetKeys replaces [Config.Keys]. To rotate the keys without losing a member, finish each step on
// all nodes before the next: add the new key at the end, move it to the front, remove the old one.
// After an error nothing has changed.
func (c *Cluster) SetKeys(keys [][]byte) error {
	if err := checkKeys(keys); err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	if (len(keys) > 0) != (len(c.cfg.Keys) > 0) {
		return errEncryption
	}
	if len(keys) == 0 {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return replaceKeys(&c.keyring, keys)
}

// replaceKeys removes only the last key, and adds again those that it must keep. Otherwise
// [memberlist.Keyring.RemoveKey] would move keys in place, while memberlist reads them without a
// lock.
func replaceKeys(ring *memberlist.Keyring, keys [][]byte) error {
	var errs []error
	for _, key := range keys {
		errs = append(errs, ring.AddKey(key))
	}
	errs = append(errs, ring.UseKey(keys[0]))
	installed := ring.GetKeys()
	removed := slices.IndexFunc(installed, func(old []byte) bool {
		return !slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, old) })
	})
	if removed >= 0 {
		for _, key := range slices.Backward(installed[removed:]) {
			errs = append(errs, ring.RemoveKey(key))
		}
		for _, key := range keys {
			errs = append(errs, ring.AddKey(key))
		}
	}
	return errors.Join(errs...)
}

func checkKeys(keys [][]byte) error {
	var errs []error
	for i, key := range keys {
		if memberlist.ValidateKey(key) != nil {
			errs = append(errs, fmt.Errorf("key %d: has %d bytes; must have 16, 24, or 32", i, len(key)))
		}
	}
	return errors.Join(errs...)
}
