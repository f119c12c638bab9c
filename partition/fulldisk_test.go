package partition

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
)

// tightFS has as much room as a test says.
type tightFS struct {
	vfs.FS
	free *atomic.Uint64
}

func (f tightFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: f.free.Load(), TotalBytes: 1 << 40}, nil
}

// TestFullDisks fills the disks of several replicas at once while they are appended to: new appends are refused at the primary, with the reason, and what it had taken is
// committed, or no tick would close any more and nobody could read.
func TestFullDisks(t *testing.T) {
	t.Parallel()
	const plenty, scarce, low = 1 << 30, 300 << 20, 200 << 20 // below 3/4 of the mark, and below half of it
	for _, tc := range []struct {
		name string
		left map[ids.NodeID]uint64
	}{
		{"two followers", map[ids.NodeID]uint64{"n2": scarce, "n3": scarce}},
		{"all", map[ids.NodeID]uint64{"n1": low, "n2": low, "n3": low}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			free := map[ids.NodeID]*atomic.Uint64{}
			c := newCluster(t, 3, 1, func(cfg *Config) { linksOf(cfg).vital = func(s ids.StreamID) bool { return s == 2 } })
			for _, id := range c.order {
				free[id] = &atomic.Uint64{}
				free[id].Store(plenty)
			}
			c.store = func(id ids.NodeID, fs vfs.FS) (*storage.Store, error) {
				o := storage.DefaultOptions()
				o.FS, o.Logger, o.MemTableBytes, o.CacheBytes = tightFS{fs, free[id]}, quiet(), 1<<20, 1<<20
				return storage.OpenLog("log", o)
			}
			c.startAll()
			n := c.primary(0)
			value := strings.Repeat("x", 20<<10)
			var acked atomic.Int64
			var full atomic.Bool
			var wg sync.WaitGroup
			for range 8 {
				wg.Go(func() {
					for end := time.Now().Add(60 * time.Second); time.Now().Before(end); {
						_, err := n.append(0, 1, batchtest.Native(0, 0, value), 0)
						if err == nil {
							acked.Add(1)
							time.Sleep(5 * time.Millisecond) // the store notices the shortage after some time, however much is written
						} else if fault.ReasonOf(err) == storage.ReasonDiskFull {
							full.Store(true)
							return
						}
					}
				})
			}
			poll.Until(t, "appends", func() bool { return acked.Load() > 50 })
			for id, bytes := range tc.left {
				free[id].Store(bytes)
			}
			wg.Wait()
			if !full.Load() {
				t.Fatal("no append was refused for want of room")
			}
			now := ids.Tick(time.Now().UnixMicro())
			poll.Until(t, "a tick that closes", func() bool { k, ok := n.host.Closed(0); return ok && k >= now })
			poll.Until(t, "that people can hear of it", func() bool { _, err := n.append(0, 2, batchtest.Native(0, 0, "a disk is full"), 0); return err == nil })
			poll.Until(t, "that transactions end", func() bool {
				_, err := n.request(AppendRequest{Partition: 0, Stream: 3, Batch: batchtest.Native(0, 0, "committed"), Urgent: true})
				return err == nil
			})
			if _, err := n.append(0, 1, batchtest.Native(0, 0, "small"), 0); fault.ReasonOf(err) != storage.ReasonDiskFull {
				t.Errorf("another small append: %v", err)
			}
			for id := range tc.left {
				free[id].Store(plenty)
			}
			c.must(0, 1, batchtest.Native(0, 0, "again"))
			records, err := n.readAll(0, 1, 0)
			if err != nil || int64(len(records)) < acked.Load()+1 {
				t.Errorf("%d records are there, %d were acknowledged: %v", len(records), acked.Load()+1, err)
			}
		})
	}
}
