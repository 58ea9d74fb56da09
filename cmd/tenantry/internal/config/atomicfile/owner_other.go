//go:build !unix

package atomicfile

import (
	"io/fs"
	"os"
)

// copyOwner does nothing: the new file inherits the access of its folder.
func copyOwner(*os.File, fs.FileInfo) error { return nil }
