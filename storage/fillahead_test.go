package storage

import (
	"fmt"
	"path"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/storage/pebblefile"
)

// TestFillAhead: small commits rarely change the size of the log's file, large ones write no zeros, and what was committed is there after a crash.
func TestFillAhead(t *testing.T) {
	for _, c := range []struct {
		value, commits, most int
	}{
		{value: 100, commits: 300, most: 10},
		{value: 100 << 10, commits: 10, most: 10},
	} {
		t.Run(fmt.Sprintf("%d bytes", c.value), func(t *testing.T) {
			fs := vfs.NewCrashableMem()
			o := small(fs)
			o.MemTableBytes = 4 << 20
			s, err := OpenLog("data", o)
			if err != nil {
				t.Fatal(err)
			}
			defer mustClose(t, s)
			size := func() (most int64) {
				names, err := fs.List("data")
				if err != nil {
					t.Fatal(err)
				}
				for _, name := range names {
					if pebblefile.IsWAL(name) {
						st, err := fs.Stat(path.Join("data", name))
						if err != nil {
							t.Fatal(err)
						}
						most = max(most, st.Size())
					}
				}
				return most
			}
			grew, last := 0, size()
			for i := range c.commits {
				set(t, s, true, fmt.Sprintf("key%06d", i), string(make([]byte, c.value)))
				if now := size(); now != last {
					grew, last = grew+1, now
				}
			}
			if grew > c.most {
				t.Errorf("%d commits changed the size of the log's file %d times", c.commits, grew)
			}
			if bytes := int64(c.value * c.commits); bytes > mostZeros/2 && last > bytes*3/2 {
				t.Errorf("%d bytes take %d", bytes, last)
			}
			o.FS = fs.CrashClone(vfs.CrashCloneCfg{})
			again, err := OpenLog("data", o)
			if err != nil {
				t.Fatal(err)
			}
			defer mustClose(t, again)
			for i := range c.commits {
				_, closer, err := again.Get([]byte(fmt.Sprintf("key%06d", i)))
				if err != nil {
					t.Fatalf("after a crash, commit %d: %v", i, err)
				}
				mustClose(t, closer)
			}
		})
	}
}
