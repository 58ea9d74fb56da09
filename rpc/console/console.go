package console

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"
)

//go:embed dist
var dist embed.FS

// policy is the Content-Security-Policy of the page. Its scripts and styles are files, and it talks
// only to the port that served it.
const policy = "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// Handler serves the files of the page. It responds with 404 to all other paths.
func Handler() http.Handler {
	files := sync.OnceValue(load)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := strings.TrimPrefix(r.URL.Path, "/")
		if name == "" {
			name = "index.html"
		}
		f, ok := files()[name]
		if !ok {
			http.NotFound(w, r)
			return
		}
		f.serve(w, r)
	})
}

// file is a file of the page.
type file struct {
	name                 string
	plain, gzipped       []byte
	contentType, version string
}

// load reads and compresses the files. Browsers ask for each of them again, and get it only if it
// has changed.
func load() map[string]file {
	// Package mime would keep the host's whole table in memory, and a wrong entry there would make
	// browsers refuse a file.
	types := map[string]string{
		".css":  "text/css; charset=utf-8",
		".html": "text/html; charset=utf-8",
		".js":   "text/javascript; charset=utf-8",
		".svg":  "image/svg+xml",
		".txt":  "text/plain; charset=utf-8",
	}
	files := make(map[string]file)
	root, _ := fs.Sub(dist, "dist") // the name is valid
	z := gzip.NewWriter(nil)        // one for all files, because it takes about 1 MB
	_ = fs.WalkDir(root, ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		plain, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		sum := sha256.Sum256(plain)
		f := file{
			name: name, plain: plain, contentType: types[path.Ext(name)],
			version: hex.EncodeToString(sum[:8]),
		}
		var b bytes.Buffer
		z.Reset(&b)
		_, _ = z.Write(plain) // a buffer accepts everything
		_ = z.Close()
		f.gzipped = b.Bytes()
		files[name] = f
		return nil
	})
	return files
}

func (f *file) serve(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", policy)
	h.Set("Content-Type", f.contentType)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-cache")
	h.Set("Vary", "Accept-Encoding")
	body, version := f.plain, f.version
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		body, version = f.gzipped, f.version+"-gzip"
	}
	h.Set("ETag", `"`+version+`"`)
	http.ServeContent(w, r, f.name, time.Time{}, bytes.NewReader(body))
}
