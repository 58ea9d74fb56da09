package client

import "net/http"

// ForgetWarning lets the process warn about unclosed clients again.
func ForgetWarning() {
	openClients.Lock()
	defer openClients.Unlock()
	openClients.warned = false
}

// NewTransport returns the default transport with another dial function.
func NewTransport(dial dialFunc) *http.Transport {
	t := newTransport(nil)
	t.DialContext = inTurn(dial)
	return t
}
