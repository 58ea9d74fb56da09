package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/eventcheck"
)

// writeReport prints the report as a table, with the advice below it.
func writeReport(out io.Writer, r *eventcheck.Report) error {
	var text strings.Builder
	fmt.Fprintf(&text, "%d events, %d bytes, %d topics\n", r.Events, r.Bytes, len(r.Topics))
	if r.Interrupted > 0 {
		fmt.Fprintf(&text, "The connection failed %d times, so events may be missing. First error: %s\n",
			r.Interrupted, printable(r.Interruptions[0]))
	}
	if r.Events == 0 {
		text.WriteString("No events. Is the namespace correct, and did anything change?\n")
		writeElsewhere(&text, r)
	} else {
		text.WriteByte('\n')
		writeTopics(&text, r)
	}
	for _, topic := range r.Topics {
		writeAdvice(&text, topic)
	}
	if r.Suggestion != nil {
		writeSuggestion(&text, r.Suggestion)
	}
	_, err := io.WriteString(out, text.String())
	return err
}

func writeElsewhere(out io.Writer, r *eventcheck.Report) {
	if len(r.Elsewhere) == 0 {
		return
	}
	fmt.Fprintln(out, "\nRedis has messages on other channels:")
	for _, channel := range r.Elsewhere {
		fmt.Fprintf(out, "  %s\n", printable(channel))
	}
	if r.Namespace != "" {
		fmt.Fprintf(out, "\nThis configuration follows them:\n\nredis:\n  namespace: %s\n",
			printable(r.Namespace))
		return
	}
	fmt.Fprintln(out, "Nodes follow {namespace}:{tenant}:{topic}. redis.namespace is the first part.")
}

func writeTopics(out io.Writer, r *eventcheck.Report) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "events\tbytes\trefused\tgaps\tprovisional\tno value\tno version\tno sequence\t"+
		"  topic: verdict")
	for _, t := range r.Topics {
		fmt.Fprintf(w, "%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t  %s: %s\n",
			t.Events, t.Bytes, t.AllRefused(), t.Gaps, t.Provisional, t.Invalidating, t.Unversioned,
			t.Unsequenced, printable(t.Topic), t.Verdict)
	}
	_ = w.Flush() // out is in memory
}

func writeAdvice(out io.Writer, t *eventcheck.Topic) {
	if len(t.Advice) == 0 {
		return
	}
	fmt.Fprintf(out, "\n%s", printable(t.Topic))
	if len(t.Kinds) > 0 {
		fmt.Fprintf(out, " (%s)", strings.Join(t.Kinds, ", "))
	}
	fmt.Fprintln(out)
	for _, a := range t.Advice {
		fmt.Fprintln(out, "  - "+a)
	}
	for _, e := range mergeExamples(t.Examples) {
		fmt.Fprintf(out, "  e.g. %s: %s %s\n", e.Problem, printable(e.Channel), printable(e.Message))
		if e.Detail != "" {
			fmt.Fprintf(out, "       %s\n", printable(e.Detail))
		}
	}
}

// mergeExamples joins the problems of the same message.
func mergeExamples(examples []eventcheck.Example) (all []eventcheck.Example) {
	for _, e := range examples {
		i := slices.IndexFunc(all, func(a eventcheck.Example) bool {
			return a.Channel == e.Channel && a.Message == e.Message && a.Detail == e.Detail
		})
		if i < 0 {
			all = append(all, e)
			continue
		}
		all[i].Problem += ", " + e.Problem
	}
	return all
}

// printable escapes untrusted text, so that it cannot control the terminal or imitate a line of
// the report.
func printable(s string) string {
	quoted := fmt.Sprintf("%+q", s)
	plain := strings.ReplaceAll(strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`), `\\`, `\`)
	return strings.ReplaceAll(plain, `\u2026`, "…")
}

func writeSuggestion(out io.Writer, s *eventcheck.Suggestion) {
	effect := fmt.Sprintf("they apply %d", s.Then)
	if s.Then == s.Applied {
		effect = "they read more fields"
	}
	fmt.Fprintf(out, "\nNodes apply %d of %d samples. With this configuration %s:\n\n%s", s.Applied,
		s.Samples, effect, s.YAML)
	if s.Refused != "" {
		fmt.Fprintf(out, "\nStill refused, such as %s\n", printable(s.Refused))
	}
}
