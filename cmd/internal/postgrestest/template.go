package postgrestest

import (
	"io/fs"
	"os"
	"path/filepath"
	"sync"
)

// templates keeps the result of initdb for each folder of programs. It is in memory, so that
// processes share nothing and leave nothing behind.
var templates = struct { //nolint:gochecknoglobals // all servers of a process share it
	mu    sync.Mutex
	byBin map[string][]entry
}{byBin: make(map[string][]entry)}

// entry is a file or a folder in the data of a server.
type entry struct {
	name     string
	isFolder bool
	data     []byte
}

// initialize gives the server new data. Only the first server of a process runs initdb. The others
// wait for it and get a copy, which costs far less.
func (s *Server) initialize() error {
	templates.mu.Lock()
	defer templates.mu.Unlock()
	if template, ok := templates.byBin[s.bin]; ok {
		return s.writeEntries(template)
	}
	if err := s.initdb(); err != nil {
		return err
	}
	template, err := readEntries(os.DirFS(s.dir))
	if err != nil {
		return err
	}
	templates.byBin[s.bin] = template
	return nil
}

func (s *Server) initdb() error {
	err := s.run("initdb", "--pgdata", s.dir, "--username", "postgres", "--auth", "trust",
		"--encoding", "UTF8", "--no-locale", "--no-sync")
	if err != nil {
		return err
	}
	const access = "host all,replication postgres 127.0.0.1/32 trust\n" +
		"host all all 127.0.0.1/32 scram-sha-256\n" //nolint:dupword // databases, users
	return s.WriteFile("pg_hba.conf", []byte(access))
}

// readEntries returns each folder before its files.
func readEntries(root fs.FS) ([]entry, error) {
	var entries []entry
	err := fs.WalkDir(root, ".", func(name string, found fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		e := entry{name: name, isFolder: found.IsDir()}
		if !e.isFolder {
			e.data, err = fs.ReadFile(root, name)
		}
		entries = append(entries, e)
		return err
	})
	return entries, err
}

func (s *Server) writeEntries(entries []entry) error {
	for _, e := range entries {
		if err := s.writeEntry(e); err != nil {
			return err
		}
	}
	return nil
}

func (s *Server) writeEntry(e entry) error {
	if !e.isFolder {
		return s.WriteFile(e.name, e.data)
	}
	path := filepath.Join(s.dir, e.name)
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	return giveAway(path)
}
