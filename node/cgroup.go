package node

import (
	"bufio"
	"bytes"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// groupMemory returns the memory limit of the process's cgroups in bytes, or 0 if there is none. A limit applies to all descendants, so the
// lowest limit of the process's group and its ancestors counts. root is the machine's file system.
func groupMemory(root fs.FS) (least int64) {
	for _, dir := range groupDirs(root, "memory") {
		// Above memory.high the kernel throttles the process to a standstill. The last file is that of version 1.
		for _, name := range []string{"memory.max", "memory.high", "memory.limit_in_bytes"} {
			if n := readLimit(root, path.Join(dir, name)); n > 0 && (least == 0 || n < least) {
				least = n
			}
		}
	}
	return least
}

// groupProcessors lowers a number of processors to the CPU quota of the process's cgroups. GOMAXPROCS rounds that up, to at least 2.
func groupProcessors(root fs.FS, processors float64) float64 {
	for _, dir := range groupDirs(root, "cpu") {
		quota, period := readLimit(root, path.Join(dir, "cpu.cfs_quota_us")), readLimit(root, path.Join(dir, "cpu.cfs_period_us"))
		if text, err := fs.ReadFile(root, path.Join(dir, "cpu.max")); err == nil {
			_, _ = fmt.Sscan(string(text), &quota, &period) // "max" is no quota
		}
		if quota > 0 && period > 0 {
			processors = min(processors, float64(quota)/float64(period))
		}
	}
	return processors
}

// groupDirs returns the directories of the process's groups and their ancestors for a controller.
//
// /proc/self/cgroup names the group relative to the root of its hierarchy. /proc/self/mountinfo shows where the hierarchy, or a container's
// part of it, is mounted.
func groupDirs(root fs.FS, controller string) (dirs []string) {
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return nil
	}
	for _, m := range groupMounts(root, controller) {
		group, more := groupIn(groups, m.v2, controller)
		for dir := m.dirOf(group); more; dir = path.Dir(dir) {
			dirs, more = append(dirs, dir), dir != m.at && dir != "."
		}
	}
	return dirs
}

// groupMount is the mount of a cgroup hierarchy.
type groupMount struct {
	v2   bool
	root string // the group that is mounted
	at   string // the mount point, without a leading slash, as fs.FS requires
}

// dirOf returns the directory of a group. A container without a cgroup namespace sees the group's full path although only its own subtree is
// mounted. With a namespace, paths start at that subtree.
func (m groupMount) dirOf(group string) string {
	if rest, ok := strings.CutPrefix(group, strings.TrimSuffix(m.root, "/")); ok && (rest == "" || rest[0] == '/') && !strings.Contains(rest, "/..") {
		return path.Join(m.at, rest)
	}
	return m.at // only the mounted group is visible
}

// groupMounts parses proc_pid_mountinfo(5): fields 4 and 5 are the root and the mount point, and the type, source and options follow a dash.
func groupMounts(root fs.FS, controller string) []groupMount {
	f, err := root.Open("proc/self/mountinfo")
	if err != nil {
		return nil
	}
	defer f.Close()
	var out []groupMount
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		before, after, ok := strings.Cut(lines.Text(), " - ")
		fields, kind := strings.Fields(before), strings.Fields(after)
		if !ok || len(fields) < 5 || len(kind) < 1 {
			continue
		}
		m := groupMount{v2: kind[0] == "cgroup2", root: unescape(fields[3]), at: strings.TrimPrefix(unescape(fields[4]), "/")}
		if m.v2 || kind[0] == "cgroup" && listed(kind[len(kind)-1], controller) {
			out = append(out, m)
		}
	}
	return out
}

// unescape decodes the octal escapes of mountinfo.
func unescape(s string) string {
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(s)
}

// groupIn finds the process's group in lines of number:controllers:path. Version 2 has number 0 and no controllers.
func groupIn(groups []byte, v2 bool, controller string) (string, bool) {
	for line := range bytes.Lines(groups) {
		f := strings.SplitN(strings.TrimRight(string(line), "\n"), ":", 3)
		if len(f) == 3 && (v2 && f[0] == "0" && f[1] == "" || !v2 && listed(f[1], controller)) {
			return f[2], true
		}
	}
	return "", false
}

func listed(list, name string) bool { return strings.Contains(","+list+",", ","+name+",") }

// readLimit returns 0 for "max" and for a missing file.
func readLimit(root fs.FS, name string) int64 {
	b, err := fs.ReadFile(root, name)
	if err != nil {
		return 0
	}
	n, err := strconv.ParseInt(string(bytes.TrimSpace(b)), 10, 64)
	if err != nil || n < 0 {
		return 0
	}
	return n
}
