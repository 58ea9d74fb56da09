package config

import (
	"cmp"
	"log/slog"
	"net/url"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/strictyaml"
)

// Values of telemetry.otlp_protocol.
const (
	OTLPOverGRPC = "grpc"
	OTLPOverHTTP = "http/protobuf"
)

// Protocol returns the protocol of the collector. Collectors listen for gRPC on port 4317.
func (t *Telemetry) Protocol() string {
	if u, err := url.Parse(string(t.OTLPEndpoint)); err == nil && u.Port() == "4317" {
		return cmp.Or(t.OTLPProtocol, OTLPOverGRPC)
	}
	return cmp.Or(t.OTLPProtocol, OTLPOverHTTP)
}

// applyOpenTelemetryVariables applies the standard variables of OpenTelemetry that have a key. Its
// packages read the others themselves.
func (c *Config) applyOpenTelemetryVariables(r *strictyaml.Report, set map[string]string) {
	const traces, all = "OTEL_EXPORTER_OTLP_TRACES_", "OTEL_EXPORTER_OTLP_"
	if value := set[traces+"ENDPOINT"]; value != "" {
		c.apply(r, "telemetry.otlp_endpoint", traces+"ENDPOINT", value)
	} else if value := set[all+"ENDPOINT"]; value != "" {
		// This one is the base of a URL for each signal.
		if u, err := url.Parse(value); err == nil && strings.Trim(u.Path, "/") != "" {
			value = u.JoinPath("v1/traces").String()
		}
		c.apply(r, "telemetry.otlp_endpoint", all+"ENDPOINT", value)
	}
	for _, name := range []string{traces + "PROTOCOL", all + "PROTOCOL"} {
		if value := set[name]; value != "" {
			c.apply(r, "telemetry.otlp_protocol", name, value)
			break
		}
	}
	c.applySampler(r, set["OTEL_TRACES_SAMPLER"], cmp.Or(set["OTEL_TRACES_SAMPLER_ARG"], "1"))
	if strings.EqualFold(set["OTEL_SDK_DISABLED"], "true") || set["OTEL_TRACES_EXPORTER"] == "none" {
		c.Telemetry.OTLPEndpoint = ""
	}
}

// applySampler converts a sampler to a ratio. The caller of a request always decides first, as with
// the samplers that begin with parentbased.
func (c *Config) applySampler(r *strictyaml.Report, sampler, ratio string) {
	const key, name = "telemetry.trace_sample_ratio", "OTEL_TRACES_SAMPLER"
	switch strings.TrimPrefix(sampler, "parentbased_") {
	case "":
	case "always_on":
		c.apply(r, key, name, "1")
	case "always_off":
		c.apply(r, key, name, "0")
	case "traceidratio":
		c.apply(r, key, name+"_ARG", ratio)
	default:
		r.Variable(name, key, "%.70q is not supported; write parentbased_traceidratio", sampler)
	}
}

// Level returns the level of the log. The default is info.
func (t *Telemetry) Level() (level slog.Level) {
	_ = level.UnmarshalText([]byte(t.LogLevel))
	return level
}
