package traces

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus/testutil"
	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

type (
	request  = collectorpb.ExportTraceServiceRequest
	response = collectorpb.ExportTraceServiceResponse
	partial  = collectorpb.ExportTracePartialSuccess
)

var protocols = []string{config.OTLPOverHTTP, config.OTLPOverGRPC}

// answer is the answer of a collector in both protocols.
type answer struct {
	status  int // 0: success
	code    connect.Code
	wait    bool // asks for a pause of a second
	partial *partial
}

// collector gives one answer to the first request, and takes all later ones.
type collector struct {
	first answer
	tls   *tls.Config

	mu     sync.Mutex
	times  []time.Time
	header http.Header
}

func (c *collector) next(header http.Header) answer {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.times, c.header = append(c.times, time.Now()), header; len(c.times) == 1 {
		return c.first
	}
	return answer{}
}

func (c *collector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Content-Encoding") == "gzip" {
		r.Body, _ = gzip.NewReader(r.Body)
	}
	a := c.next(r.Header)
	if body, _ := io.ReadAll(r.Body); proto.Unmarshal(body, new(request)) != nil {
		a.status = http.StatusBadRequest
	}
	if a.wait {
		w.Header().Set("Retry-After", "1")
	}
	w.Header().Set("Location", r.URL.Path)
	w.Header().Set("Content-Type", "application/x-protobuf")
	w.WriteHeader(max(a.status, http.StatusOK))
	body, _ := proto.Marshal(&response{PartialSuccess: a.partial})
	w.Write(body)
}

func (c *collector) export(_ context.Context,
	req *connect.Request[request]) (*connect.Response[response], error) {
	a := c.next(req.Header())
	if a.status == 0 {
		return connect.NewResponse(&response{PartialSuccess: a.partial}), nil
	}
	err := connect.NewError(a.code, errors.New("no"))
	if a.wait {
		pause := &errdetails.RetryInfo{RetryDelay: durationpb.New(time.Second)}
		detail, _ := connect.NewErrorDetail(pause)
		err.AddDetail(detail)
	}
	return nil, err
}

// receive sends five spans to the collector. It returns how many count as sent, and the log.
func (c *collector) receive(t *testing.T, protocol string) (sent float64, log string) {
	const method = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
	mux := http.NewServeMux()
	mux.Handle(method, connect.NewUnaryHandler(method, c.export))
	mux.Handle("POST /v1/traces", c)
	server := httptest.NewUnstartedServer(mux)
	if server.TLS = c.tls; c.tls != nil {
		server.EnableHTTP2 = true
		server.StartTLS()
	} else {
		server.Config.Protocols = new(http.Protocols)
		server.Config.Protocols.SetHTTP1(true)
		server.Config.Protocols.SetUnencryptedHTTP2(true)
		server.Start()
	}
	defer server.Close()

	var lines bytes.Buffer
	p, err := New(&config.Telemetry{
		OTLPEndpoint: config.URL(server.URL), OTLPProtocol: protocol, TraceSampleRatio: 1,
	}, "n", "", slog.New(slog.NewTextHandler(&lines, nil)), nil)
	if err != nil {
		t.Fatal(err)
	}
	p.start()
	for range 5 {
		_, span := p.Tracer("test").Start(t.Context(), "work")
		span.End()
	}
	if err := p.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
	sent = testutil.ToFloat64(p.sender.sent)
	if dropped := testutil.ToFloat64(p.sender.dropped); sent+dropped != 5 {
		t.Errorf("%v spans count as sent and %v as dropped", sent, dropped)
	}
	return sent, lines.String()
}

func TestAnswersOfCollector(t *testing.T) {
	var all sync.WaitGroup // unlike with t.Parallel, all pauses overlap
	defer all.Wait()
	for name, test := range map[string]struct {
		first    answer
		requests int
		sent     float64
		log      string
	}{
		"success":     {answer{}, 1, 5, ""},
		"unavailable": {answer{status: 503, code: connect.CodeUnavailable}, 2, 5, ""},
		"gateway":     {answer{status: 502, code: connect.CodeAborted}, 2, 5, ""},
		"timeout":     {answer{status: 504, code: connect.CodeDeadlineExceeded}, 2, 5, ""},
		"throttled":   {answer{status: 429, code: connect.CodeResourceExhausted, wait: true}, 2, 5, ""},
		"invalid":     {answer{status: 400, code: connect.CodeInvalidArgument}, 1, 0, "cannot send"},
		"internal":    {answer{status: 500, code: connect.CodeInternal}, 1, 0, "cannot send"},
		"redirect":    {answer{status: 307, code: connect.CodeUnknown}, 1, 0, "cannot send"},
		"some":        {answer{partial: &partial{RejectedSpans: 2, ErrorMessage: "a\nb"}}, 1, 3, `a\nb`},
		"too many":    {answer{partial: &partial{RejectedSpans: 99}}, 1, 0, "rejected"},
		"warning":     {answer{partial: &partial{ErrorMessage: "outdated"}}, 1, 5, "outdated"},
		"empty":       {answer{partial: &partial{}}, 1, 5, ""},
	} {
		for _, protocol := range protocols {
			all.Go(func() {
				t.Run(name+" "+protocol, func(t *testing.T) {
					c := &collector{first: test.first}
					sent, log := c.receive(t, protocol)
					if len(c.times) != test.requests || sent != test.sent || !says(log, test.log) {
						t.Fatalf("%d requests, %v spans sent, log: %s", len(c.times), sent, log)
					}
					if test.first.wait && c.times[1].Sub(c.times[0]) < time.Second {
						t.Error("the retry came before the requested pause had ended")
					}
				})
			})
		}
	}
}

// says reports whether the log contains a text. Without a text, the log must be empty.
func says(log, text string) bool {
	return strings.Contains(log, text) && (log == "") == (text == "")
}

// TestVariables expects that spans arrive in spite of any mistake. A warning names the variable and
// does not repeat a value that may be a secret.
func TestVariables(t *testing.T) {
	const otlp = "OTEL_EXPORTER_OTLP_"
	for _, test := range []struct {
		name, value string
		mistake     bool
		key         string // the header that arrives
	}{
		{otlp + "HEADERS", " key = a%20b=,", false, "a b="},
		{otlp + "TRACES_HEADERS", "s3cret,key=a", true, "a"},
		{otlp + "HEADERS", "Key: s3cret==", true, ""},
		{otlp + "HEADERS", "key=s3cret%", true, ""},
		{otlp + "TIMEOUT", "0", false, ""},
		{otlp + "TIMEOUT", "10s", true, ""},
		{otlp + "TRACES_TIMEOUT", "-1", true, ""},
		{otlp + "COMPRESSION", "GZIP", false, ""},
		{otlp + "COMPRESSION", "zstd", true, ""},
		{otlp + "CERTIFICATE", tlstest.NewAuthority(t.TempDir()).File, false, ""},
		{otlp + "CERTIFICATE", "missing.pem", true, ""},
		{otlp + "CERTIFICATE", "traces.go", true, ""},
		{otlp + "CLIENT_KEY", "s3cret", true, ""},
		{otlp + "PROTOCOL", "http/json", false, ""}, // package config warns about these two
		{"OTEL_TRACES_SAMPLER", "xray", false, ""},
		{"OTEL_RESOURCE_ATTRIBUTES", "a=b,s3cret", true, ""},
		{"OTEL_BSP_SCHEDULE_DELAY", "0", true, ""},
		{"OTEL_BSP_EXPORT_TIMEOUT", "soon", true, ""},
		{"OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "-1", true, ""},
		{"OTEL_BSP_MAX_QUEUE_SIZE", "999999999999", true, ""},
	} {
		for _, protocol := range protocols {
			t.Run(test.name+" "+protocol, func(t *testing.T) {
				t.Setenv(test.name, test.value)
				c, want := new(collector), ""
				if test.mistake {
					want = test.name
				}
				sent, log := c.receive(t, protocol)
				if sent != 5 || c.header.Get("Key") != test.key || !says(log, want) ||
					strings.Contains(log, "s3cret") {
					t.Errorf("%q: %v spans sent with %v, log: %s", test.value, sent, c.header, log)
				}
			})
		}
	}
}

func TestEndpointWithZone(t *testing.T) {
	for _, protocol := range protocols {
		cfg := &config.Telemetry{OTLPEndpoint: "http://[::1%25lo]:4317", OTLPProtocol: protocol}
		exporter, err := newExporter(cfg, environment{slog.New(slog.DiscardHandler)})
		if err == nil {
			err = exporter.Shutdown(t.Context())
		}
		if err != nil {
			t.Errorf("%s: %v", protocol, err)
		}
	}
}

func TestTimeoutEndsRetries(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "50")
	for _, protocol := range protocols {
		c := &collector{first: answer{status: 503, code: connect.CodeUnavailable, wait: true}}
		if sent, log := c.receive(t, protocol); sent != 0 || !says(log, "cannot send") {
			t.Errorf("%s: %v spans sent, log: %s", protocol, sent, log)
		}
	}
}

func TestCertificates(t *testing.T) {
	authority := tlstest.NewAuthority(t.TempDir())
	pair := authority.Issue("127.0.0.1")
	t.Setenv("OTEL_EXPORTER_OTLP_CERTIFICATE", authority.File)
	t.Setenv("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", pair.Cert)
	t.Setenv("OTEL_EXPORTER_OTLP_TRACES_CLIENT_KEY", pair.Key)
	for _, protocol := range protocols {
		c := &collector{tls: &tls.Config{
			Certificates: []tls.Certificate{pair.Load()},
			ClientAuth:   tls.RequireAndVerifyClientCert, ClientCAs: authority.Pool(),
		}}
		if sent, log := c.receive(t, protocol); sent != 5 || log != "" {
			t.Errorf("%s: %v spans sent, log: %s", protocol, sent, log)
		}
	}
}
