package traces

import (
	"context"
	"errors"
	"testing"

	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
)

func TestQueriesAreSpans(t *testing.T) {
	recorder := tracetest.NewSpanRecorder()
	tracer := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder)).Tracer("")
	traced, caller := tracer.Start(t.Context(), "call")
	defer caller.End()
	failure := errors.New(`invalid input "personal"`)
	fail := func(context.Context, string, string, func(string, []byte) error) error { return failure }
	rows := ToDatabase("role", fail)
	for _, ctx := range []context.Context{t.Context(), traced} {
		if err := rows(ctx, "1", "k", nil); !errors.Is(err, failure) {
			t.Errorf("got %v, want %v", err, failure)
		}
	}
	spans := recorder.Ended()
	if len(spans) != 1 || spans[0].Name() != "SELECT role" ||
		spans[0].Status() != (sdktrace.Status{Code: codes.Error}) {
		t.Errorf("got %+v, want one failed span without the text of the error", spans)
	}
}
