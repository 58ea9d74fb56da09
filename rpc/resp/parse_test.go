package resp

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// parseAll parses the commands in data, as they arrive in pieces of a size. It returns them in the
// form of %q, and the error.
func parseAll(data string, piece int) (all []string, err error) {
	var p parser
	var args [][]byte
	for begin, end := 0, 0; end < len(data); {
		end = min(end+piece, len(data))
		for {
			var size int
			if args, size, err = p.next([]byte(data[begin:end]), args); err != nil {
				return all, err
			}
			if size == 0 {
				break
			}
			begin += size
			all = append(all, fmt.Sprintf("%q", args))
		}
	}
	return all, nil
}

func TestParse(t *testing.T) {
	long := strings.Repeat("x", 5000)
	for _, test := range []struct {
		data string
		want []string
		err  error
	}{
		{"*2\r\n$3\r\nGET\r\n$1\r\na\r\n*1\r\n$4\r\nPING\r\n", []string{`["GET" "a"]`, `["PING"]`}, nil},
		{"*2\r\n$4\r\nECHO\r\n$0\r\n\r\n", []string{`["ECHO" ""]`}, nil},
		{"*2\r\n$4\r\nECHO\r\n$4\r\n\r\n*1\r\n", []string{`["ECHO" "\r\n*1"]`}, nil},
		{"*1\r\n$5000\r\n" + long + "\r\n", []string{`["` + long + `"]`}, nil},
		{"*0\r\n*-1\r\n\r\nPING\r\n", []string{"[]", "[]", "[]", `["PING"]`}, nil},
		{"GET  a \r\nPING\n", []string{`["GET" "a"]`, `["PING"]`}, nil},
		{"*2\r\n$3\r\nGET\r\n$5\r\nab", nil, nil},
		{"*2\r\n$3\r\nGET\r\n$536870912\r\n", nil, errStringLength},
		{"*2\r\n$3\r\nGET\r\n$2097152\r\n", nil, errTooLarge},
		{"*1\r\n$-2\r\n", nil, errStringLength},
		{"*1\r\n$-1\r\n", nil, errStringLength},
		{"*1\r\n$\r\n\r\n", nil, errStringLength},
		{"*1\r\n$+1\r\na\r\n", nil, errStringLength},
		{"*1\r\n$9223372036854775807\r\n", nil, errStringLength},
		{"*1\r\n$99999999999999999999999999999999999999\r\n", nil, errStringLength},
		{"*1\r\n$1\r\nabc", nil, errStringLength},
		{"*1\r\n$1\ra", nil, errStringLength},
		{"*1048576\r\n", nil, errArrayLength},
		{"*a\r\n", nil, errArrayLength},
		{"*" + strings.Repeat("1", 40), nil, errArrayLength},
		{"GET \"a b\" 'c'\r\n", []string{`["GET" "a b" "c"]`}, nil},
		{"$9223372036854775807 'a'\r\n", []string{`["$9223372036854775807" "'a'"]`}, nil},
		{"MGET" + strings.Repeat(" 'a'", 1000) + "\r\n", nil, errLongLine},
		{"PING 'a\r\n", nil, errQuotes},
		{strings.Repeat("x", maxLineBytes), nil, errLongLine},
	} {
		for _, piece := range []int{1, 2, 7, 1 << 20} {
			got, err := parseAll(test.data, piece)
			if !slices.Equal(got, test.want) || !errors.Is(err, test.err) {
				t.Errorf("%.50q in pieces of %d:\n got %.200q, %v\nwant %.200q, %v", test.data, piece, got,
					err, test.want, test.err)
			}
		}
	}
	const unprintable = "ERR Protocol error: expected '$', got '?'"
	if _, err := parseAll("*1\r\n\nx", 1); err == nil || err.Error() != unprintable {
		t.Error(err)
	}
}

// FuzzParse checks that the size of the pieces does not matter, and that the parser accepts what a
// client writes.
func FuzzParse(f *testing.F) {
	f.Add("*2\r\n$3\r\nGET\r\n$5\r\nhello\r\nPING x\r\n", 3)
	f.Add("*1\r\n$-2\r\n", 1)
	f.Add("$3\r\nGET\r\n", 2)
	f.Fuzz(func(t *testing.T, data string, piece int) {
		data = data[:min(len(data), 2000)] // parseAll copies it for each piece
		whole, err := parseAll(data, max(1, len(data)))
		pieces, pieceErr := parseAll(data, min(max(piece, 1), 1000))
		if !slices.Equal(whole, pieces) || fmt.Sprint(err) != fmt.Sprint(pieceErr) {
			t.Errorf("whole: %q, %v\nin pieces: %q, %v", whole, err, pieces, pieceErr)
		}
		command := fmt.Sprintf("*2\r\n$4\r\nECHO\r\n$%d\r\n%s\r\n", len(data), data)
		if got, err := parseAll(command, max(piece, 1)); err != nil ||
			!slices.Equal(got, []string{fmt.Sprintf("%q", []string{"ECHO", data})}) {
			t.Errorf("ECHO %q: %q, %v", data, got, err)
		}
	})
}
