package late

import (
	"bytes"
	"encoding/json"
	"testing"
	"unicode/utf8"
)

// spellings has one value in each row.
var spellings = [][]string{
	{`3`, `3.0`, `3.00`, `0.3e1`, `30E-1`}, {`30`, `3e+1`}, {`-3`}, {`0.03`}, {`"3"`},
	{`0`, `-0.0`}, {`9007199254740993`}, {`9007199254740992`}, {`null`}, {`[]`}, {`{}`}, {`[0]`},
	{`{"a":1,"b":[2]}`, `{ "b": [2.0], "a": 1 }`}, {`{"b":1,"a":[2]}`}, {`[1,2]`}, {`[2,1]`},
	{`[[1],2]`}, {`[[1,2]]`}, {`"é<\"]"`, `"\u00e9\u003c\"]"`},
}

func TestDigest(t *testing.T) {
	rows := map[Digest]int{}
	for i, row := range spellings {
		for _, text := range row {
			if rows[DigestOf([]byte(text), false)] = i; len(rows) != i+1 {
				t.Fatalf("%d digests for %d values after %s", len(rows), i+1, text)
			}
		}
	}
}

func FuzzDigest(f *testing.F) {
	for _, row := range spellings {
		f.Add([]byte(row[len(row)-1]))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		want := DigestOf(text, false)
		var indented, escaped bytes.Buffer
		if len(text) > maxDigestDepth || !utf8.Valid(text) ||
			json.Indent(&indented, text, "", " ") != nil {
			return
		}
		json.HTMLEscape(&escaped, indented.Bytes())
		if DigestOf(escaped.Bytes(), false) != want {
			t.Errorf("%s differs from %s", text, &escaped)
		}
	})
}
