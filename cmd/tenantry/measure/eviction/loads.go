package main

import (
	"bufio"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// load is a sequence of reads.
type load struct {
	name  string
	items []uint64
}

// generated returns the loads that need no traces. They are the same in each run.
func generated(reads uint64) []load {
	const items = 20_000
	random := rand.New(rand.NewPCG(1, 2))
	zipf := rand.NewZipf(random, 1.01, 1, items-1)
	loads := []load{{name: "Zipf"}, {name: "Zipf and scans"}, {name: "loop"}, {name: "shifting"}}
	for i := range reads {
		z := zipf.Uint64()
		loads[0].items = append(loads[0].items, z)
		// A scan reads 10,000 new items one after the other, and a quarter of all reads are scans.
		if i%40_000 < 10_000 {
			loads[1].items = append(loads[1].items, items+i)
		} else {
			loads[1].items = append(loads[1].items, z)
		}
		loads[2].items = append(loads[2].items, i%items)
		// Every 50,000 reads, other items become popular.
		loads[3].items = append(loads[3].items, (z+i/50_000*5000)%(3*items))
	}
	return loads
}

// formats are the readers of traces by the end of the file's name. Each calls add for each read.
var formats = map[string]func(r *bufio.Reader, add func(uint64)) error{
	".arc.gz": func(r *bufio.Reader, add func(uint64)) error {
		return eachLine(r, func(line string) error {
			var start, count uint64
			_, err := fmt.Sscan(line, &start, &count)
			for i := range count {
				add(start + i)
			}
			return err
		})
	},
	".lirs.gz": func(r *bufio.Reader, add func(uint64)) error {
		return eachLine(r, func(line string) error {
			if line = strings.TrimSpace(line); line == "" || line == "*" {
				return nil
			}
			var item uint64
			_, err := fmt.Sscan(line, &item)
			add(item)
			return err
		})
	},
	".corda.gz": func(r *bufio.Reader, add func(uint64)) error {
		for {
			var item uint64
			if err := binary.Read(r, binary.BigEndian, &item); err != nil {
				return err
			}
			add(item)
		}
	},
}

func eachLine(r *bufio.Reader, f func(string) error) error {
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return err
		}
		if err := f(line); err != nil {
			return err
		}
	}
}

// traces reads all traces in a folder. A folder without traces is an error.
func traces(folder string) (loads []load, err error) {
	suffixes := slices.Sorted(maps.Keys(formats))
	for _, suffix := range suffixes {
		files, err := filepath.Glob(filepath.Join(folder, "*"+suffix))
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			l := load{name: strings.TrimSuffix(filepath.Base(file), suffix) + " trace"}
			err := readTrace(file, formats[suffix], func(item uint64) { l.items = append(l.items, item) })
			if err != nil {
				return nil, fmt.Errorf("%s: %w", file, err)
			}
			loads = append(loads, l)
		}
	}
	if len(loads) == 0 {
		return nil, fmt.Errorf("no traces (%s) in %s", strings.Join(suffixes, ", "), folder)
	}
	return loads, nil
}

func readTrace(file string, parse func(*bufio.Reader, func(uint64)) error, add func(uint64)) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		return err
	}
	if err := parse(bufio.NewReader(z), add); err != io.EOF {
		return err
	}
	return nil
}
