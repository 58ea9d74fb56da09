package auth

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cache/wakeup"
)

const (
	// refreshInterval is how long a removed key stays valid at most.
	refreshInterval = 5 * time.Minute
	// refreshPause is the time until the next request after a failed one. It also limits how often
	// unknown keys cause requests.
	refreshPause = 5 * time.Second
	// refreshTimeout bounds one request for keys.
	refreshTimeout = 5 * time.Second
	// newKeyWait is how long a caller with an unknown key waits for new keys.
	newKeyWait = 2 * time.Second
	// maxKeysBytes bounds a key set. Real ones have a few KiB.
	maxKeysBytes = 1 << 20
)

// Keys are the public keys of an issuer (RFC 7517).
type Keys struct {
	url     string // empty: the keys never change
	client  *http.Client
	current atomic.Pointer[keySet] // nil: none yet
	changed chan struct{}          // tells the [Authenticator] that due has changed

	mu          sync.Mutex
	wanted      chan struct{} // closed by the next refresh; nil: no caller waits for one
	refreshedAt time.Time
	failed      bool // the last refresh
}

// ParseKeys returns the keys of a JSON document. They may be [Keys.Empty].
func ParseKeys(data []byte) (*Keys, error) {
	set, err := parseKeySet(data)
	if err != nil {
		return nil, err
	}
	k := &Keys{}
	k.current.Store(set)
	return k, nil
}

// KeysFrom returns the keys that a URL serves. An [Authenticator] requests them regularly, and once
// more when a caller has a token with an unknown key.
func KeysFrom(url string) *Keys {
	return &Keys{url: url, changed: make(chan struct{}, 1), client: &http.Client{
		Timeout: refreshTimeout,
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, // requests are rare
		},
		CheckRedirect: func(to *http.Request, before []*http.Request) error {
			from := before[0].URL
			if to.URL.Host != from.Host || to.URL.Scheme != from.Scheme || len(before) > 3 {
				return errors.New("the server redirects to another host, or too often")
			}
			return nil
		},
	}}
}

// URL returns the argument of [KeysFrom], or nothing.
func (k *Keys) URL() string { return k.url }

// Empty reports whether no key can verify a token.
func (k *Keys) Empty() bool {
	set := k.current.Load()
	return set == nil || len(set.keys) == 0
}

// due returns the time until the next refresh.
func (k *Keys) due() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.wanted != nil {
		return 0
	}
	interval := refreshInterval
	if k.failed {
		interval = refreshPause
	}
	return time.Until(k.refreshedAt.Add(interval))
}

// newer returns the current keys. If they are still the old ones, it first waits for a refresh,
// unless there was one a moment ago.
func (k *Keys) newer(ctx context.Context, old *keySet) *keySet {
	k.mu.Lock()
	if k.wanted == nil && k.url != "" && k.current.Load() == old &&
		time.Since(k.refreshedAt) >= refreshPause {
		k.wanted = make(chan struct{})
		wakeup.Poke(k.changed)
	}
	refreshed := k.wanted
	k.mu.Unlock()
	if refreshed != nil {
		ctx, cancel := context.WithTimeout(ctx, newKeyWait)
		defer cancel()
		select {
		case <-refreshed:
		case <-ctx.Done():
		}
	}
	return k.current.Load()
}

// Refresh requests the keys. Any well-formed set replaces the old one, even an empty set.
// After a failure, the old keys stay.
func (k *Keys) Refresh(ctx context.Context) error {
	set, err := k.fetch(ctx)
	if old := k.current.Load(); err == nil && (old == nil || !bytes.Equal(old.text, set.text)) {
		k.current.Store(set)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.refreshedAt, k.failed = time.Now(), err != nil
	if k.wanted != nil {
		close(k.wanted)
		k.wanted = nil
	}
	return err
}

func (k *Keys) fetch(ctx context.Context) (*keySet, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, k.url, nil)
	if err != nil {
		return nil, err
	}
	res, err := k.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers with status %d", k.url, res.StatusCode)
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, maxKeysBytes+1))
	if err != nil {
		return nil, err
	}
	set, err := parseKeySet(body)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", k.url, err)
	}
	return set, nil
}
