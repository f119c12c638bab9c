//go:build !unix

package agent

import "os"

// fileID returns the path, because this platform reports no inode. A renamed file is recognized by its content.
func fileID(path string, _ os.FileInfo) string { return "file " + path }

// isUnlinked reports whether an open file that a scan did not find has been deleted. Without inodes, a renamed file counts as deleted.
func isUnlinked(os.FileInfo) bool { return true }
