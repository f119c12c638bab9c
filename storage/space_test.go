package storage

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// roomyFS counts how often it is asked for the room on the disk.
type roomyFS struct {
	vfs.FS
	free  uint64
	asked int
}

func (f *roomyFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	f.asked++
	return vfs.DiskUsage{AvailBytes: f.free, TotalBytes: 1 << 40}, nil
}

// TestSpaceLooks: whoever asks for room all the time hears of a disk that fills up, and of one that has room again, soon. A store that writes nothing looks rarely.
func TestSpaceLooks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &roomyFS{FS: vfs.NewMem(), free: 1 << 30}
		var w spaceWatch
		w.init(newDisk(fs, "data"), "data", 1<<20, 1<<10)
		ask := func(d time.Duration, writes bool, until func() bool) (took time.Duration) {
			for ; took < d && !until(); took += 10 * time.Millisecond {
				time.Sleep(10 * time.Millisecond)
				if err := w.room(); err == nil && writes {
					if err := w.admit(1, ordinary); err != nil {
						t.Fatal(err)
					}
				}
			}
			return took
		}
		never := func() bool { return false }
		ask(time.Second, true, never)
		before := fs.asked
		if ask(10*time.Second, false, never); fs.asked-before > 10 {
			t.Errorf("a store that writes nothing has looked %d times in ten seconds", fs.asked-before)
		}
		ask(time.Second, true, never)
		fs.free = 1 << 19
		if d := ask(time.Minute, true, w.scarce.Load); d > 2*spacePause {
			t.Errorf("a disk that fills up is noticed after %v of writing", d)
		}
		fs.free = 1 << 30
		if d := ask(time.Minute, false, func() bool { return !w.scarce.Load() }); d > 2*spacePause {
			t.Errorf("that there is room again is noticed after %v", d)
		}
	})
}
