package peers

import (
	"errors"
	"net/http"
)

// ProcessHeader is in each response of a node. It tells clients one start of the node from another.
const ProcessHeader = "Tenantry-Process"

var errTooOld = errors.New("the node is too old; upgrade it to release 0.8.0 first, or stop it")

// ageCheck fails each answer without [ProcessHeader]. Such a node also leaves out fields that this
// one needs, and ignores some that it sends. So reads go to the next owner, or to the origin.
type ageCheck struct{ next http.RoundTripper }

func (t ageCheck) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := t.next.RoundTrip(r)
	isAnswer := err == nil && res.StatusCode == http.StatusOK // an error may come from a proxy
	if isAnswer && res.Header.Get(ProcessHeader) == "" {
		return nil, errors.Join(errTooOld, res.Body.Close())
	}
	return res, err
}
