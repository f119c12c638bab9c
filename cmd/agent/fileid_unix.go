//go:build unix

package agent

import (
	"fmt"
	"os"
	"syscall"
)

// fileID returns the device and inode of a file, which a rename preserves.
func fileID(path string, info os.FileInfo) string {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return fmt.Sprintf("file %d:%d", st.Dev, st.Ino)
	}
	return "file " + path
}

// isUnlinked reports whether an open file has been deleted.
func isUnlinked(info os.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && st.Nlink == 0
}
