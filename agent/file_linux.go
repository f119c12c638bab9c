package agent

import (
	"os"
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
