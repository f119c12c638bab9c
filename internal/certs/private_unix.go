//go:build unix

package certs

import (
	"os"
	"syscall"

	"github.com/millrace/millrace/internal/fault"
)

// checkPrivate refuses a key that others can read, by PostgreSQL's rule: a key of root's may be readable for its group, as those are that
// Kubernetes mounts for a process without privileges.
func checkPrivate(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return fault.Wrap(fault.Invalid, err, "key")
	}
	open := info.Mode().Perm() & 0o077
	if owner, ok := info.Sys().(*syscall.Stat_t); ok && owner.Uid == 0 && os.Geteuid() != 0 {
		open &= 0o037
	}
	if open != 0 {
		return fault.New(fault.Invalid, "%s can be read by other users of this machine (mode %04o), who could impersonate its owner; restrict it with: chmod 600 %s",
			path, info.Mode().Perm(), path)
	}
	return nil
}
