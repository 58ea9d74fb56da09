package main

import (
	"os"
	"strings"

	"github.com/tenantry/tenantry/cache/usertext"
)

// environment connects a command to the variables and signals of its process.
//
// The process itself always supplies PATH, and the variables of the Go runtime, libpq,
// OpenTelemetry, and HTTP proxies.
type environment struct {
	variables []string // as from [os.Environ]
	// catchHangups returns the channel for SIGHUP. Until a command calls it, SIGHUP ends the process.
	catchHangups func() <-chan os.Signal
}

// get is [os.Getenv] for these variables. A value may end with a newline, as a file may.
func (e environment) get(name string) string {
	for _, variable := range e.variables {
		if value, ok := strings.CutPrefix(variable, name+"="); ok {
			return usertext.Line(value)
		}
	}
	return ""
}

// trimLibpqVariables lets PGPASSWORD and the other variables of libpq end with a newline. It
// changes the environment of the process, because pgx reads them from there.
func trimLibpqVariables() {
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "PG") {
			_ = os.Setenv(name, usertext.Line(value)) // both come from the environment, so they are valid
		}
	}
}
