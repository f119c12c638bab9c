package node

import (
	"testing"
	"testing/fstest"
)

func TestMachineMemory(t *testing.T) {
	const (
		mib      = 1 << 20
		v2       = "29 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
		v1       = "33 25 0:28 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n34 25 0:29 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n"
		unified  = "26 25 0:23 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n"
		disk     = "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n"
		noLimit1 = "9223372036854771712\n"
		service  = "0::/system.slice/millrace.service\n"
	)
	for _, c := range []struct {
		name           string
		groups, mounts string
		files          map[string]string // below /sys/fs/cgroup
		want           int64             // MiB; the machine has 8192
	}{
		{"a systemd unit with MemoryMax", service, disk + v2, map[string]string{"system.slice/millrace.service/memory.max": "536870912\n", "system.slice/memory.max": "max\n"}, 512},
		{"a systemd unit with MemoryHigh", service, v2, map[string]string{
			"system.slice/millrace.service/memory.max": "1073741824\n", "system.slice/millrace.service/memory.high": "805306368\n"}, 768},
		{"its slice has less", service, v2, map[string]string{"system.slice/millrace.service/memory.max": "2147483648\n", "system.slice/memory.max": "1073741824\n"}, 1024},
		{"another unit has less", service, v2, map[string]string{"system.slice/other.service/memory.max": "1048576\n"}, 8192},
		{"no limit", service, v2, map[string]string{"system.slice/millrace.service/memory.max": "max\n"}, 8192},
		{"more than there is", service, v2, map[string]string{"system.slice/millrace.service/memory.max": "99999999999999\n"}, 8192},
		{"a container with a namespace", "0::/\n", v2, map[string]string{"memory.max": "1073741824\n"}, 1024},
		{"a container without one", "0::/docker/0a1b\n", "29 23 0:26 /docker/0a1b /sys/fs/cgroup ro - cgroup2 cgroup rw\n",
			map[string]string{"memory.max": "1073741824\n"}, 1024},
		{"a group within a container without one", "0::/docker/0a1b/app\n", "29 23 0:26 /docker/0a1b /sys/fs/cgroup ro - cgroup2 cgroup rw\n",
			map[string]string{"memory.max": "2147483648\n", "app/memory.max": "1073741824\n"}, 1024},
		{"a group above the namespace", "0::/../other\n", v2, map[string]string{"memory.max": "1073741824\n"}, 1024},
		{"a mount of another group", "0::/docker/0a1b\n", "29 23 0:26 /docker/0a /sys/fs/cgroup ro - cgroup2 cgroup rw\n", map[string]string{"memory.max": "1073741824\n"}, 1024},
		{"version 1", "5:cpu,cpuacct:/\n4:memory:/system.slice/millrace.service\n1:name=systemd:/\n", v1, map[string]string{
			"memory/system.slice/millrace.service/memory.limit_in_bytes": "1073741824\n", "memory/memory.limit_in_bytes": noLimit1}, 1024},
		{"version 1 without a limit", "4:memory:/\n", v1, map[string]string{"memory/memory.limit_in_bytes": noLimit1}, 8192},
		{"both versions", "4:memory:/a\n0::/a\n", v1 + unified, map[string]string{"memory/a/memory.limit_in_bytes": "1073741824\n"}, 1024},
		{"a name with a space", "0::/my unit\n", `29 23 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw` + "\n", map[string]string{"my unit/memory.max": "1073741824\n"}, 1024},
		{"nothing mounted", service, disk, nil, 8192},
		{"lines that make no sense", "0:\nx\n", "1 2 3\n - \n", nil, 8192},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := fstest.MapFS{
				"proc/meminfo":        {Data: []byte("MemTotal:        8388608 kB\nMemFree:         1 kB\n")},
				"proc/self/cgroup":    {Data: []byte(c.groups)},
				"proc/self/mountinfo": {Data: []byte(c.mounts)},
			}
			for name, text := range c.files {
				root["sys/fs/cgroup/"+name] = &fstest.MapFile{Data: []byte(text)}
			}
			if got := machineMemory(root); got != c.want*mib {
				t.Errorf("%d MiB, want %d", got/mib, c.want)
			}
		})
	}
	if got := machineMemory(fstest.MapFS{}); got != 0 {
		t.Errorf("%d bytes of a machine that says nothing", got)
	}
}

// The default budget never exceeds the machine's memory.
func TestDefaultMemory(t *testing.T) {
	const mib = 1 << 20
	for machine, want := range map[int64]int64{0: 1024, 128: 256, 300: 256, 512: 384, 1024: 768, 2048: 1024, 4096: 1024, 64 << 10: 16 << 10} {
		if got := memoryFor(machine * mib); got != want*mib {
			t.Errorf("of %d MiB a node takes %d, want %d", machine, got/mib, want)
		}
	}
}

func TestGroupProcessors(t *testing.T) {
	for limit, want := range map[string]float64{"50000 100000\n": 0.5, "max 100000\n": 2, "800000 100000\n": 2} {
		root := fstest.MapFS{
			"proc/self/cgroup":    {Data: []byte("0::/pod/node\n")},
			"proc/self/mountinfo": {Data: []byte("29 23 0:26 / /cg rw - cgroup2 cgroup2 rw\n")},
			"cg/pod/cpu.max":      {Data: []byte(limit)},
		}
		if got := groupProcessors(root, 2); got != want {
			t.Errorf("%q: %v processors", limit, got)
		}
	}
}
