package samplewrapper

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/tenantry/tenantry/cache/wakeup"
)

const (
	// pageItems is the maximum number of items on a page of a list.
	pageItems = 500
	// maxBody is the maximum size of a PUT body in bytes. An event must be able to carry it.
	maxBody = 64 << 10
)

// get returns an item.
func (w *Wrapper) get(f *family) http.HandlerFunc {
	return func(rw http.ResponseWriter, req *http.Request) {
		at, key, ok := w.item(rw, req, f)
		if !ok {
			return
		}
		r, ok := w.store.get(at, key)
		_ = wakeup.Sleep(req.Context(), w.cfg.Latency)
		if !ok {
			writeError(rw, http.StatusNotFound, fmt.Sprintf("tenant %s does not have this item", at.tenant))
			return
		}
		serve(rw, req, f.document(key, r))
	}
}

// list returns a page of items, sorted by key. Changes between two pages are visible, so several
// pages are not a snapshot.
func (w *Wrapper) list(f *family) http.HandlerFunc {
	return func(rw http.ResponseWriter, req *http.Request) {
		at, _, ok := w.item(rw, req, f)
		if !ok {
			return
		}
		page, err := strconv.ParseUint(req.URL.Query().Get("page"), 10, 31)
		if given := req.URL.Query().Has("page"); given && (err != nil || page == 0) {
			writeError(rw, http.StatusBadRequest, "page: must be a number of 1 or more")
			return
		}
		body, more := w.page(f, at, max(int(page), 1))
		_ = wakeup.Sleep(req.Context(), w.cfg.Latency)
		if more {
			rw.Header().Set("Link", fmt.Sprintf(`<%s?page=%d>; rel="next"`, req.URL.EscapedPath(),
				max(page, 1)+1))
		}
		serve(rw, req, body)
	}
}

func (w *Wrapper) page(f *family, at tableKey, page int) (body []byte, more bool) {
	keys := w.store.keys(at)
	first := min((page-1)*pageItems, len(keys))
	last := min(first+pageItems, len(keys))
	documents := []json.RawMessage{}
	for _, key := range keys[first:last] {
		if r, ok := w.store.get(at, key); ok {
			documents = append(documents, f.document(key, r))
		}
	}
	return encode(documents), last < len(keys)
}

// getLog serves the paths of on-demand kinds.
func (w *Wrapper) getLog(name string) http.HandlerFunc {
	return func(rw http.ResponseWriter, req *http.Request) {
		tenant, ok := w.tenant(rw, req)
		if !ok {
			return
		}
		_ = wakeup.Sleep(req.Context(), w.cfg.Latency)
		serve(rw, req, encode(map[string]any{
			"tenant": tenant, "log": name, "path": req.PathValue("path"), "query": req.URL.RawQuery,
			"entries": []map[string]any{
				{"at": "2025-01-01T09:00:00Z", "user": "user-1", "what": "crm.leads.create"},
				{"at": "2025-01-01T09:05:00Z", "user": "user-2", "what": "crm.leads.update"},
			},
		}))
	}
}

// put changes or creates an item.
func (w *Wrapper) put(f *family) http.HandlerFunc {
	return func(rw http.ResponseWriter, req *http.Request) {
		at, key, ok := w.item(rw, req, f)
		if !ok {
			return
		}
		body, status, err := readObject(rw, req)
		if err != nil {
			writeError(rw, status, err.Error())
			return
		}
		sets, err := f.edit(key, body)
		if err != nil {
			writeError(rw, http.StatusBadRequest, err.Error())
			return
		}
		w.change(rw, req, f, at, key, func(fields map[string]json.RawMessage) error {
			maps.Copy(fields, sets)
			if name := f.missing(fields); name != "" {
				return fmt.Errorf("%s: is missing", name)
			}
			return nil
		})
	}
}

// remove deletes an item.
func (w *Wrapper) remove(f *family) http.HandlerFunc {
	return func(rw http.ResponseWriter, req *http.Request) {
		if at, key, ok := w.item(rw, req, f); ok {
			w.change(rw, req, f, at, key, nil)
		}
	}
}

// change commits a change, publishes its event, and returns the new document. With the parameter
// unversioned, the event has no version, like the one in the specification.
func (w *Wrapper) change(rw http.ResponseWriter, req *http.Request, f *family, at tableKey,
	key string, edit editFunc) {
	if err := w.outbox.reserve(); err != nil {
		writeError(rw, http.StatusServiceUnavailable, err.Error())
		return
	}
	old, now, err := w.store.change(at, key, edit)
	if err != nil {
		w.outbox.release()
		writeError(rw, changeStatus(err), err.Error())
		return
	}
	data, announced := f.eventData(key, old, now), now
	if req.URL.Query().Has("unversioned") {
		announced.version = 0
	}
	payload := w.event(f, at.tenant, announced, data)
	ctx := context.WithoutCancel(req.Context()) // a committed change needs its event
	err = w.outbox.publish(ctx, event{at.tenant, f.topic, payload, time.Now()})
	switch {
	case err != nil:
		write(rw, http.StatusBadGateway, encode(map[string]any{
			"version": now.version,
			"error":   "committed, but the event is not published yet; retrying",
		}))
	case now.deleted:
		write(rw, http.StatusOK, encode(map[string]any{"deleted": key, "version": now.version}))
	default:
		status := http.StatusOK
		if old.version == 0 || old.deleted {
			status = http.StatusCreated
		}
		write(rw, status, f.document(key, now))
	}
}

func changeStatus(err error) int {
	switch {
	case errors.Is(err, errAbsent):
		return http.StatusNotFound
	case errors.Is(err, errNoCredits):
		return http.StatusPaymentRequired
	case errors.Is(err, errFull):
		return http.StatusInsufficientStorage
	}
	return http.StatusBadRequest
}

// event returns the payload of an event.
func (w *Wrapper) event(f *family, tenant string, now record, data json.RawMessage) []byte {
	kind := f.event + "-changed"
	if now.deleted {
		kind = f.event + "-deleted"
	}
	return encode(struct {
		EventID    string          `json:"eventId"`
		EventType  string          `json:"eventType"`
		TenantID   string          `json:"tenantId"`
		Version    uint64          `json:"version,omitempty"`
		OccurredAt time.Time       `json:"occurredAt"`
		Data       json.RawMessage `json:"data"`
	}{
		fmt.Sprintf("change-%s-%d", w.started, w.events.Add(1)), kind, tenant, now.version,
		time.Now().UTC(), data,
	})
}

// tenant returns the tenant of the path. It answers the request itself if the tenant does not exist
// or differs from X-Tenant-Id.
func (w *Wrapper) tenant(rw http.ResponseWriter, req *http.Request) (string, bool) {
	tenant := req.PathValue("tenant")
	if header := req.Header.Get("X-Tenant-Id"); header != "" && header != tenant {
		writeError(rw, http.StatusForbidden, "X-Tenant-Id: differs from the tenant of the path")
		return "", false
	}
	if !w.hasTenant(tenant) {
		_ = wakeup.Sleep(req.Context(), w.cfg.Latency)
		writeError(rw, http.StatusNotFound, "unknown tenant")
		return "", false
	}
	return tenant, true
}

// item returns the table and key of the path. It answers the request itself if one is invalid.
func (w *Wrapper) item(rw http.ResponseWriter, req *http.Request,
	f *family) (at tableKey, key string, ok bool) {
	tenant, ok := w.tenant(rw, req)
	key = req.PathValue("key")
	if ok && (len(key) > 512 || !utf8.ValidString(key) ||
		strings.ContainsFunc(key, unicode.IsControl)) {
		writeError(rw, http.StatusBadRequest,
			"key: must be 1 to 512 bytes of UTF-8 without control characters")
		ok = false
	}
	return tableKey{tenant, f.table}, key, ok
}

// readObject reads the body of a PUT.
func readObject(rw http.ResponseWriter,
	req *http.Request) (object map[string]json.RawMessage, status int, err error) {
	body, err := io.ReadAll(http.MaxBytesReader(rw, req.Body, maxBody))
	if tooLarge := new(http.MaxBytesError); errors.As(err, &tooLarge) {
		err := fmt.Errorf("body: must have at most %d bytes", maxBody)
		return nil, http.StatusRequestEntityTooLarge, err
	}
	if err == nil && !utf8.Valid(body) {
		err = errors.New("not UTF-8")
	}
	if err == nil {
		err = json.Unmarshal(body, &object)
	}
	if err != nil || object == nil {
		return nil, http.StatusBadRequest, errors.New("body: must be one JSON object")
	}
	return object, 0, nil
}

// serve answers a read with a strong ETag, a hash of the body.
func serve(rw http.ResponseWriter, req *http.Request, body []byte) {
	sum := sha256.Sum256(body)
	tag := `"` + hex.EncodeToString(sum[:12]) + `"`
	rw.Header().Set("ETag", tag)
	for known := range strings.SplitSeq(req.Header.Get("If-None-Match"), ",") {
		if known = strings.TrimSpace(known); known == "*" || strings.TrimPrefix(known, "W/") == tag {
			rw.WriteHeader(http.StatusNotModified)
			return
		}
	}
	write(rw, http.StatusOK, body)
}

func writeError(rw http.ResponseWriter, status int, message string) {
	write(rw, status, encode(map[string]string{"error": message}))
}

func write(rw http.ResponseWriter, status int, body []byte) {
	rw.Header().Set("Content-Type", "application/json")
	rw.Header().Set("Content-Length", strconv.Itoa(len(body)+1))
	rw.WriteHeader(status)
	_, _ = rw.Write(append(body, '\n'))
}
