package storage

import (
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/fault"
)

// spaceWatch looks at the free space of the disk, and refuses what would fill it while there is still room to make
// space. There are two marks: below the first, Options.HighWaterBytes, nothing new should be taken (see Store.Room);
// what was taken before, Raft and the views' state go on. Below the second, Options.ReserveBytes, only small commits and
// deletions do.
type spaceWatch struct {
	d             *disk
	dir           string
	mark, reserve uint64
	began         time.Time
	written       atomic.Int64 // since the last look, bytes
	looked        atomic.Int64 // when, nanoseconds since began: a step of the clock must not stop the looking
	free          atomic.Uint64
	scarce, low   atomic.Bool // below the first mark, and below the second
	refused       atomic.Int64
	remedy        atomic.Pointer[string] // see SetSpaceRemedy
}

const (
	spaceStep    = 8 << 20                // bytes written between two looks
	spacePause   = 100 * time.Millisecond // between two looks of Room, and while space is low
	spaceRest    = time.Second            // the same while this store writes nothing
	spaceSmall   = 4 << 10                // a batch up to this size always passes
	spaceRetryIn = time.Second
)

func (w *spaceWatch) init(d *disk, dir string, mark, reserve uint64) {
	w.d, w.dir, w.mark, w.reserve, w.began = d, dir, max(mark, reserve), reserve, time.Now()
	w.written.Store(spaceStep) // so that the first commit looks
	w.looked.Store(int64(-spacePause))
}

// urgency is what a write is for.
type urgency uint8

const (
	ordinary  urgency = iota
	owed              // see Batch.Owed
	deletions         // nothing else: they make room
)

// admit tells whether so many bytes may be written.
func (w *spaceWatch) admit(size int64, what urgency) error {
	written := w.written.Add(size)
	if w.reserve == 0 {
		return nil
	}
	if written >= spaceStep || w.low.Load() && w.lookDue() {
		w.look()
	}
	if !w.low.Load() || size <= spaceSmall || what == deletions || what == owed && w.free.Load() > w.reserve/2+uint64(size) {
		return nil
	}
	w.refused.Add(1)
	return w.full(w.reserve)
}

// room tells whether there is room for something new.
func (w *spaceWatch) room() error {
	if !w.short() {
		return nil
	}
	w.refused.Add(1)
	return w.full(w.mark)
}

// short tells whether less than the first mark is free.
func (w *spaceWatch) short() bool {
	if w.mark == 0 {
		return false
	}
	if w.lookDue() {
		w.look()
	}
	return w.scarce.Load()
}

// tight implements Store.Tight.
func (w *spaceWatch) tight() bool {
	if w.short() {
		return true
	}
	free := w.free.Load() // 0: unknown
	return free != 0 && free < 2*w.mark
}

// spare is room with a mark halfway between the two.
func (w *spaceWatch) spare() error {
	if w.mark == 0 {
		return nil
	}
	if w.lookDue() {
		w.look()
	}
	if mark := w.reserve + (w.mark-w.reserve)/2; w.scarce.Load() && w.free.Load() < mark {
		return w.full(mark)
	}
	return nil
}

// roomFor tells whether so many bytes can be written for what makes space afterwards.
func (w *spaceWatch) roomFor(bytes int64) bool {
	w.look()
	return w.reserve == 0 || w.free.Load() > w.reserve/2+uint64(bytes)
}

func (w *spaceWatch) full(mark uint64) error {
	remedy := "shorten the retention of a stream with ALTER STREAM name SET (retention = '1 day')"
	if r := w.remedy.Load(); r != nil && *r != "" {
		remedy = *r
	}
	return fault.New(fault.Exhausted, "the disk is nearly full: %d MiB are left at %s, and %d MiB are reserved (--disk-reserve); free disk space "+
		"there, or %s; writes resume automatically", w.free.Load()>>20, w.dir, mark>>20, remedy).
		WithReason(ReasonDiskFull).WithRetryAfter(spaceRetryIn)
}

// SetSpaceRemedy sets the remedy that the error for a full disk suggests. If it is empty, the error suggests a shorter retention.
func (s *Store) SetSpaceRemedy(remedy string) { s.space.remedy.Store(&remedy) }

// FreeSpace returns how many bytes whoever runs this may still write to the disk of a folder, if the system tells.
func FreeSpace(dir string) (bytes uint64, known bool) {
	u, err := vfs.Default.GetDiskUsage(dir)
	return u.AvailBytes, err == nil
}

// Lacks returns how many bytes have to be freed on the disk of a folder until a store that is to keep mark bytes free there would take data, if the system tells.
func Lacks(dir string, mark uint64) (bytes uint64, known bool) {
	u, err := vfs.Default.GetDiskUsage(dir)
	mark = fittingMark(mark, u.TotalBytes)
	return mark - min(mark, u.AvailBytes), err == nil
}

func (w *spaceWatch) lookDue() bool {
	pause := spacePause
	if w.written.Load() == 0 && !w.scarce.Load() {
		pause = spaceRest
	}
	return int64(time.Since(w.began))-w.looked.Load() >= int64(pause)
}

func (w *spaceWatch) look() {
	w.written.Store(0)
	w.looked.Store(int64(time.Since(w.began)))
	u, err := w.d.GetDiskUsage(w.dir)
	if err != nil {
		w.scarce.Store(false)
		w.low.Store(false)
		return
	}
	w.free.Store(u.AvailBytes)
	w.low.Store(u.AvailBytes < w.reserve)
	mark := w.mark
	if w.scarce.Load() {
		mark += mark / 8 // else it would be refused and taken by turns around the mark
	}
	w.scarce.Store(u.AvailBytes < mark)
}
