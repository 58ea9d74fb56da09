// Eviction compares the hit ratio of Tenantry's cache with other policies at equal bytes. It drives
// the cache itself, not a model of it. It prints a table, and writes a plot. Items have 100 to
// 1,000 bytes. Tenantry pays its real overhead for each entry, and the others 118 bytes.
//
// The argument is a folder with public traces, or empty. They have the formats of the ARC and LIRS
// papers (.arc.gz, .lirs.gz), or of Caffeine's simulator (.corda.gz).
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
)

// sizes are the sizes of the compared caches, in percent of the bytes of all items.
var sizes = [...]int{5, 10, 20, 40, 60, 80}

// result has the hit ratios of a load in percent, by policy and size.
type result struct {
	load
	ratios [][len(sizes)]float64
}

func main() {
	log.SetFlags(0)
	plot := flag.String("plot", "eviction.svg", "the file for the plot")
	reads := flag.Uint64("reads", 500_000, "the number of reads in each generated load")
	flag.Parse()
	if *reads == 0 {
		log.Fatal("-reads: write a positive number")
	}
	loads := generated(*reads)
	if folder := flag.Arg(0); folder != "" {
		more, err := traces(folder)
		if err != nil {
			log.Fatal(err)
		}
		loads = append(loads, more...)
	}
	results := make([]result, len(loads))
	for i, l := range loads {
		log.Printf("%s: %d reads", l.name, len(l.items))
		results[i] = run(l)
	}
	fmt.Print(table(results))
	if err := os.WriteFile(*plot, svg(results), 0o644); err != nil {
		log.Fatal(err)
	}
}

func run(l load) result {
	r := result{load: l, ratios: make([][len(sizes)]float64, len(policies))}
	total, seen := 0, make(map[uint64]bool)
	for _, item := range l.items {
		if !seen[item] {
			seen[item] = true
			total += weight(item)
		}
	}
	for p, policy := range policies {
		for i, percent := range sizes {
			c, hits := policy.new(total*percent/100), 0
			for _, item := range l.items {
				if c.read(item) {
					hits++
				}
			}
			r.ratios[p][i] = 100 * float64(hits) / float64(len(l.items))
		}
	}
	return r
}

// table returns a Markdown table with the mean hit ratios of each load. The last column divides
// Tenantry's by the best other one.
func table(results []result) string {
	var b strings.Builder
	b.WriteString("| load |")
	for _, p := range policies {
		b.WriteString(" " + p.name + " |")
	}
	b.WriteString(" ratio |\n| --- |" + strings.Repeat(" ---: |", len(policies)+1) + "\n")
	for _, r := range results {
		fmt.Fprintf(&b, "| %s |", r.name)
		means := make([]float64, len(policies))
		for p, ratios := range r.ratios {
			for _, ratio := range ratios {
				means[p] += ratio / float64(len(sizes))
			}
			fmt.Fprintf(&b, " %.1f |", means[p])
		}
		fmt.Fprintf(&b, " × %.2f |\n", means[0]/slices.Max(means[1:]))
	}
	return b.String()
}
