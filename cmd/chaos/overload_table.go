package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

// cell is a measured value, perhaps with a goal.
type cell struct {
	column string
	value  float64
	goal   *goal
}

func measured[T int | float64](column string, value T) cell {
	return cell{column: column, value: float64(value)}
}

func (c cell) atMost(limit float64) cell {
	c.goal = new(atMost(c.column, limit))
	return c
}

func (c cell) atLeast(limit float64) cell {
	c.goal = new(atLeast(c.column, limit))
	return c
}

// String returns the value with its goal.
func (c cell) String() string {
	if c.goal == nil {
		return figure(c.value)
	}
	return figure(c.value) + " " + c.goal.String()
}

// table has the results of "chaos overload".
type table struct{ lines []tableLine }

type tableLine struct {
	name  string
	cells []cell
}

func (t *table) add(name string, cells []cell) { t.lines = append(t.lines, tableLine{name, cells}) }

// write repeats the headings whenever the columns change. It reports whether all goals were met.
func (t *table) write(out io.Writer) (isMet bool) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	var headings, missed []string
	for _, line := range t.lines {
		var columns, texts []string
		for _, c := range line.cells {
			columns = append(columns, c.column)
			texts = append(texts, c.String())
			if c.goal != nil && !c.goal.met(c.value, 0) {
				missed = append(missed, fmt.Sprintf("MISSED  %s: %s %v\n", line.name, c.column, c))
			}
		}
		if !slices.Equal(columns, headings) {
			headings = columns
			fmt.Fprintf(w, "\nrow\t%s\n", strings.Join(headings, "\t"))
		}
		fmt.Fprintf(w, "%s\t%s\n", line.name, strings.Join(texts, "\t"))
	}
	fmt.Fprint(w, strings.Join(missed, ""))
	_ = w.Flush()
	return len(missed) == 0
}
