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

// Greedy returns the name of a tenant that is not part of the history. The first part of a key
// determines the answer of the origin: a document with a number of bytes, none for "hang", a new
// version each second for "clock", and 404 for any other text. All lists are empty.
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
