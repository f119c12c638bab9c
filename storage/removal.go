package storage

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/storage/diskio"
)

// removals give the blocks of removed files back to the file system piece by piece. Many file systems tell the disk which blocks are free (discard,
// TRIM), and a disk that hears of gigabytes at once, as when logs are cut or a stream is dropped, does little else for seconds: commits wait all
// that time. So a file leaves its folder at once, and then gets shorter.
type removals struct {
	hurry func() bool         // there is no time to lose: the disk is nearly full
	pause func(time.Duration) // between two pieces; ends early once closed
	now   func() time.Time

	mu     sync.Mutex
	files  []removedFile
	bytes  int64 // of files
	busy   bool  // somebody frees them
	closed bool
	done   chan struct{}
	task   sync.WaitGroup
}

// removedFile has no name any more, and nobody reads it.
type removedFile struct {
	vfs.File
	size int64
	at   time.Time // when it lost its name
}

const (
	// removedPiece is how many bytes are freed at once. Commits wait for the disk meanwhile: with 1 MiB mostly for 2 ms, with 8 MiB for 5, and more often for 100.
	removedPiece = 1 << 20
	// removedRate is how many bytes are freed in a second, and removedWithin how long they take at most, if that needs a higher rate, and then larger pieces.
	removedRate   = 32 << 20
	removedWithin = 30 * time.Second
	// A piece that takes removedStall has delayed commits as long. Freeing then rests stallRest times that duration, which keeps such stalls
	// out of the 99th percentile, unless a file has waited for removedPatience.
	removedStall, stallRest = 20 * time.Millisecond, 200
	removedPatience         = 2 * time.Minute
	// punchedPiece and punchedRate are the same of holes, for which the sweep waits.
	punchedPiece = 8 << 20
	punchedRate  = 128 << 20
	// removedSmall is up to what size a file isn't worth the trouble, and removedFiles how many may be open for it.
	removedSmall = 1 << 20
	removedFiles = 256
)

func newRemovals() *removals {
	r := &removals{hurry: func() bool { return false }, now: time.Now, done: make(chan struct{})}
	r.pause = func(d time.Duration) {
		t := time.NewTimer(d)
		defer t.Stop()
		select {
		case <-t.C:
		case <-r.done:
		}
	}
	return r
}

// remove removes a file from its folder.
func (r *removals) remove(fs vfs.FS, name string) error {
	var f vfs.File
	if st, err := fs.Stat(name); err == nil && st.Size() > removedSmall && r.takes() {
		f, _ = fs.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	}
	err := fs.Remove(name)
	if f == nil {
		return err
	}
	// Another name for it may be somebody's copy.
	if st, serr := f.Stat(); err != nil || serr != nil || !nameless(st) || !r.add(removedFile{f, st.Size(), r.now()}) {
		_ = f.Close()
	}
	return err
}

// takes tells whether there is room for one more file.
func (r *removals) takes() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.closed && len(r.files) < removedFiles
}

func (r *removals) add(f removedFile) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return false
	}
	r.files = append(r.files, f)
	r.bytes += f.size
	if !r.busy {
		r.busy = true
		r.task.Go(r.free)
	}
	return true
}

// free frees files until none is left.
func (r *removals) free() {
	for {
		r.mu.Lock()
		if len(r.files) == 0 {
			r.busy, r.files = false, nil
			r.mu.Unlock()
			return
		}
		f := &r.files[0]
		atOnce := r.closed || r.hurry()
		rate := max(removedRate, r.bytes/int64(removedWithin/time.Second))
		n := min(f.size, removedPiece*(rate/removedRate))
		if atOnce {
			n = f.size
		}
		f.size -= n
		r.bytes -= n
		file, left := f.File, f.size
		if left == 0 {
			r.files = r.files[1:]
		}
		r.mu.Unlock()
		began := r.now()
		if !atOnce {
			// The file system tells the disk once it has noted that the blocks are free; without the fsync, of many pieces at once.
			if err := diskio.Truncate(file, left); err == nil {
				_ = file.Sync()
			}
		}
		if left == 0 {
			_ = file.Close()
		}
		if !atOnce {
			r.restAfter(r.now().Sub(began))
			r.pause(time.Duration(n) * time.Second / time.Duration(rate))
		}
	}
}

// restAfter waits if freeing a piece has stalled the disk.
func (r *removals) restAfter(took time.Duration) {
	const step = 100 * time.Millisecond
	for left := stallRest * took; took >= removedStall && left > 0 && r.canWait(); left -= step {
		r.pause(step)
	}
}

// canWait reports whether the files may stay for now. Beyond removedFiles, further ones would be freed at once.
func (r *removals) canWait() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.closed && !r.hurry() && len(r.files) < removedFiles/2 && (len(r.files) == 0 || r.now().Sub(r.files[0].at) < removedPatience)
}

// punch frees all of a value file but what is in use, and tells whether it could.
func (v *values) punch(f *sweepFile) bool {
	file, err := v.d.fs.OpenReadWrite(v.name(f.number), valuesCategory)
	if err != nil {
		return false
	}
	defer file.Close()
	st, err := file.Stat()
	if err != nil {
		return false
	}
	r := v.d.removals
	for i, at := 0, int64(0); i <= len(f.live); i++ {
		end, next := st.Size(), int64(0)
		if i < len(f.live) {
			end, next = f.live[i].from, f.live[i].to
		}
		for ; at < end; at += punchedPiece {
			n := min(end-at, punchedPiece)
			if v.d.failed() != nil || makeHole(file, at, n) != nil {
				return false
			}
			if !r.hurry() {
				_ = file.Sync()
				r.pause(time.Duration(n) * time.Second / punchedRate)
			}
		}
		at = next
	}
	return true
}

// close frees what is left at once. Later removals are done when they return.
func (r *removals) close() {
	r.mu.Lock()
	if !r.closed {
		r.closed = true
		close(r.done)
	}
	r.mu.Unlock()
	r.task.Wait()
}
