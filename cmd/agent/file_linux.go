package agent

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// birthTime returns a file's creation time in Unix nanoseconds, which distinguishes files that reuse an inode. It returns 0 if the file system does not
// record it, or if the path has come to refer to another file.
func birthTime(c *candidate) int64 {
	var st unix.Statx_t
	listed, ok := c.info.Sys().(*syscall.Stat_t)
	if !ok || unix.Statx(unix.AT_FDCWD, c.path, 0, unix.STATX_BTIME|unix.STATX_INO, &st) != nil || st.Mask&unix.STATX_BTIME == 0 || st.Ino != listed.Ino {
		return 0
	}
	return st.Btime.Sec*1e9 + int64(st.Btime.Nsec)
}

// currentPath returns the path that an open file has been moved to, or "" if that is unknown.
func currentPath(f *os.File) string {
	path, _ := os.Readlink("/proc/self/fd/" + strconv.Itoa(int(f.Fd())))
	return path
}

// skipHole returns an offset before which the file has only NUL bytes.
func skipHole(f *os.File) int64 {
	offset, err := f.Seek(0, unix.SEEK_DATA)
	if err != nil {
		return 0
	}
	return offset
}

// hasWriter reports whether a process has a deleted file open for writing, if that is known. The kernel refuses a read lease in that case. It
// answers only the file's owner, or a process with CAP_LEASE, and NFS also refuses for other reasons.
func hasWriter(f *os.File) (has, known bool) {
	var fs unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &fs) != nil || !slices.Contains(localFileSystems, uint32(fs.Type)) {
		return false, false
	}
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK) // a lease ends when the caller closes the file
	has = errors.Is(err, unix.EAGAIN)
	return has, has || err == nil
}

var localFileSystems = []uint32{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC}
