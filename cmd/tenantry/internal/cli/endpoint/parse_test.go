package endpoint

import (
	"testing"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]string{
		"node1": "http://node1:7070", "node1:80": "http://node1:80", "10.0.0.1": "http://10.0.0.1:7070",
		"::1": "http://[::1]:7070", "[::1]": "http://[::1]:7070", "[::1]:80": "http://[::1]:80",
		"http://node1": "http://node1", "HTTPS://node1/base": "https://node1/base",
		"node1/base": "http://node1:7070/base", "//node1": "http://node1:7070", "": "", "ftp://a": "",
		"http://": "", "a b": "", "http://a?x=1": "", "node1:port": "",
	} {
		u, err := Parse(text, "7070")
		if want == "" && err == nil || want != "" && (err != nil || u.String() != want) {
			t.Errorf("%q: got %v, %v, want %s", text, u, err, want)
		}
	}
}
