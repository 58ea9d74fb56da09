// Package atomicfile changes files that users own and nodes watch.
package atomicfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Edit replaces the content of a file with the result of change. It keeps the mode and the owner of
// the file, and symbolic links to it. A new file has the mode 0600. Readers see either the old or
// the new file.
func Edit(file string, change func(old []byte) ([]byte, error)) error {
	if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("cannot change %s; name a regular file", file)
	}
	if target, err := filepath.EvalSymlinks(file); err == nil {
		file = target
	}
	lock := file + ".lock" // becomes the new file
	next, err := os.OpenFile(lock, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("another command changes %s; try again, or remove %s if none runs", file, lock)
	} else if err != nil {
		return err
	}
	err = errors.Join(write(next, file, change), next.Close())
	if err == nil {
		err = os.Rename(lock, file)
	}
	if err != nil {
		_ = os.Remove(lock)
	}
	return err
}

func write(next *os.File, file string, change func([]byte) ([]byte, error)) error {
	old, err := os.ReadFile(file)
	if err == nil {
		err = copyAccess(next, file)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	data, err := change(old)
	if err != nil {
		return err
	}
	if _, err := next.Write(data); err != nil {
		return err
	}
	return next.Sync()
}

// copyAccess gives the new file the mode and the owner of the old one.
func copyAccess(next *os.File, file string) error {
	old, err := os.Stat(file)
	if err != nil {
		return err
	}
	if err := copyOwner(next, old); err != nil {
		return fmt.Errorf("keep the owner of %s: %w; run the command as this user", file, err)
	}
	return next.Chmod(old.Mode())
}
