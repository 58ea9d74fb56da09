package client

import (
	"net/http"
	"slices"
	"testing"
	"time"
)

// Behind a proxy, answers may ask all the time.
func TestReconnectsKeepAPause(t *testing.T) {
	var r reconnect
	var got []time.Duration
	for now := time.Duration(0); now < time.Minute; now += time.Second {
		header := http.Header{}
		if now >= 35*time.Second {
			header.Set(reconnectHeader, "true")
		}
		r.note(header, now)
		if r.take() {
			got = append(got, now)
		}
	}
	want := []time.Duration{35 * time.Second, 45 * time.Second, 55 * time.Second}
	if !slices.Equal(got, want) {
		t.Errorf("reconnects at %v, want %v", got, want)
	}
}
