package origin

import (
	"fmt"
	"io"
	"net/http"
	"path"
	"strconv"
	"strings"
	"time"
)

const greedy = "greedy-"

// networkChunk is the most that a large document sends in a millisecond. Without a network in
// between, a few of them would occupy the processor.
const networkChunk = 64 << 10

// The keys "work" of all greedy tenants share smallWorkers workers. A request takes one for
// smallWork.
const (
	smallWorkers = 4
	smallWork    = 300 * time.Millisecond
)

// Greedy returns the name of a tenant that is not part of the history. The first part of a key
// determines the answer of the origin: a document with a number of bytes, none for "hang", a new
// version each second for "clock", a document from one of a few workers for "work", and 404 for any
// other text. All lists are empty.
func Greedy(n int) string { return greedy + strconv.Itoa(n) }

func isGreedy(r *http.Request) bool {
	return strings.HasPrefix(r.URL.Path, "/api/tenants/"+greedy)
}

func (o *Origin) serveGreedy(w http.ResponseWriter, r *http.Request, list bool) {
	w.Header().Set("Content-Type", "application/json")
	answer, _, _ := strings.Cut(path.Base(r.URL.Path), "-")
	size, err := strconv.Atoi(answer)
	switch {
	case list:
		_, _ = io.WriteString(w, "[]")
	case answer == "hang":
		<-r.Context().Done()
	case answer == "clock":
		_, _ = fmt.Fprintf(w, `{"name":"clock","value":%d,"version":%[1]d}`, time.Now().Unix())
	case answer == "work":
		select {
		case <-time.After(o.queueSmallWork()):
			_, _ = io.WriteString(w, `{"text":""}`)
		case <-r.Context().Done():
		}
	case err != nil:
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, `{"error":"not found"}`)
	default:
		_, _ = io.WriteString(w, `{"text":"`)
		for left := size; left > 0; left -= networkChunk {
			_, _ = io.WriteString(w, o.text[:min(left, networkChunk)])
			<-time.After(time.Millisecond)
		}
		_, _ = io.WriteString(w, `"}`)
	}
}

// queueSmallWork returns the time until a worker has finished a new request. The worker stays busy
// if the caller leaves.
func (o *Origin) queueSmallWork() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.smallPool.Workers == 0 {
		o.smallPool.setLimit(Limit{Workers: smallWorkers})
	}
	now := o.log.Now()
	begin, _ := o.smallPool.admit(now, smallWork)
	return begin + smallWork - now
}
