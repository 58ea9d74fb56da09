package rpc

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/internal/codec"
)

// batchWriter sends the response to a BatchGet one result at a time. Connect encodes a whole
// message first, so it would hold 1,000 copies of a value that a batch requests 1,000 times.
// Instead, Connect gets a placeholder, and the batchWriter replaces it.
type batchWriter struct {
	http.ResponseWriter

	response *tenantryv1.BatchGetResponse // replaces the next message; nil: nothing does
	skip     int                          // bytes of the placeholder that Connect has yet to write
}

type batchWriterKey struct{}

// withBatchWriter gives each BatchGet a batchWriter.
func withBatchWriter(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == tenantryv1connect.CacheServiceBatchGetProcedure {
			w = &batchWriter{ResponseWriter: w}
			r = r.WithContext(context.WithValue(r.Context(), batchWriterKey{}, w))
		}
		next.ServeHTTP(w, r)
	})
}

// sendInParts gives a response to the batchWriter of the call, and returns the placeholder. If the
// call has no batchWriter, it returns the response.
func sendInParts(ctx context.Context,
	res *tenantryv1.BatchGetResponse) *tenantryv1.BatchGetResponse {
	w, ok := ctx.Value(batchWriterKey{}).(*batchWriter)
	if !ok {
		return res
	}
	w.response = res
	return &tenantryv1.BatchGetResponse{Node: "placeholder"} // too small to be compressed
}

// grpcPrefix is the size of the flags and the length before a message of gRPC and gRPC-Web.
const grpcPrefix = 5

func (w *batchWriter) Write(p []byte) (int, error) {
	if w.skip > 0 {
		w.skip -= len(p)
		return len(p), nil
	}
	if w.response == nil {
		return w.ResponseWriter.Write(p)
	}
	res, contentType := w.response, w.Header().Get("Content-Type")
	w.response = nil
	encode := encodeProto
	if strings.Contains(contentType, "json") {
		encode = encodeJSON
	}
	out := bufio.NewWriterSize(w.ResponseWriter, 32<<10) // Flush returns its first error
	if strings.HasPrefix(contentType, "application/grpc") {
		w.skip = grpcPrefix + int(binary.BigEndian.Uint32(p[1:])) - len(p)
		var size byteCounter
		if err := encode(&size, res); err != nil {
			return 0, err
		}
		_, _ = out.Write(binary.BigEndian.AppendUint32([]byte{0}, uint32(size)))
	}
	if err := encode(out, res); err != nil {
		return 0, err
	}
	return len(p), out.Flush()
}

// Flush implements [http.Flusher].
func (w *batchWriter) Flush() {
	_ = http.NewResponseController(w.ResponseWriter).Flush() // the next write fails, too
}

// encodeProto writes a message for each result. Protobuf merges messages that follow each other.
func encodeProto(w io.Writer, res *tenantryv1.BatchGetResponse) (err error) {
	var b []byte
	part := &tenantryv1.BatchGetResponse{Node: res.GetNode(), Epoch: res.GetEpoch()}
	for i := range res.GetResults() {
		part.Results = res.GetResults()[i : i+1]
		if b, err = (codec.Proto{}).MarshalAppend(b[:0], part); err != nil {
			return err
		}
		if _, err := w.Write(b); err != nil {
			return err
		}
		part.Reset()
	}
	return nil
}

// encodeJSON writes the results after the other fields.
func encodeJSON(w io.Writer, res *tenantryv1.BatchGetResponse) error {
	head := &tenantryv1.BatchGetResponse{Node: res.GetNode(), Epoch: res.GetEpoch()}
	b, err := protojson.Marshal(head)
	if err != nil {
		return err
	}
	if b = b[:len(b)-len("}")]; len(b) > len("{") {
		b = append(b, ',')
	}
	b = append(b, `"results":[`...)
	for _, result := range res.GetResults() {
		text, err := protojson.Marshal(result)
		if err != nil {
			return err
		}
		b = append(b, text...)
		if _, err := w.Write(b); err != nil {
			return err
		}
		b = append(b[:0], ',')
	}
	_, err = io.WriteString(w, "]}")
	return err
}

// byteCounter is a writer that only counts.
type byteCounter int

func (c *byteCounter) Write(p []byte) (int, error) {
	*c += byteCounter(len(p))
	return len(p), nil
}
