package timeseries

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/slowlock"
	"github.com/millrace/millrace/internal/yield"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/logrows"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/record/series"
)

const (
	// stepOffsets bounds what is added to a head while its lock is held.
	stepOffsets = 16 << 10
	// maxSpans bounds the spans of a log. Beyond it, a query opens the oldest files only to skip them.
	maxSpans = 64 << 10
)

// logIndex is what a node keeps in memory for one log. Lock order: Service.mu is never held with the others.
type logIndex struct {
	*Service
	logID
	files *partition.ColumnFiles // shared, so Find must not be called

	// Only the scheduler's goroutine uses these.
	follows bool       // the primary builds the files
	shedAt  ids.Offset // the end of the last head that a follower dropped for lack of memory

	lock    slowlock.Mutex
	head    *series.Head // nil while no batch follows the last file
	reader  *batchReader
	bytes   int64      // of the head, as counted in headBytes
	written ids.Offset // the end of the provisional file that has the head's first samples, or 0
	floor   ids.Offset // no head begins below it
	closed  bool
	began   time.Time     // when the head's first batch was appended
	last    time.Time     // the same for the newest one
	pause   time.Duration // the longest recent time between two batches

	spansLock sync.Mutex
	spans     []series.Span // of the ranges that queries have read, by their ends; they let later ones skip a range unopened
}

// batchReader adds a log's batches to heads.
type batchReader struct {
	def    *streamv1.Stream
	loader *series.Loader
	buf    logrows.Buffer
	start  ids.Offset // the records below it are omitted
}

func newBatchReader(def *streamv1.Stream) (*batchReader, error) {
	decoder, err := dataflow.NewDecoder(def, sample.Columns())
	if err != nil {
		return nil, err
	}
	return &batchReader{def: def, loader: series.NewLoader(decoder)}, nil
}

var errEnough = errors.New("the head has enough batches")

// fill extends a head by the batches that begin below an offset, until added returns false. After an error, the head must be discarded.
func (s *Service) fill(ctx context.Context, id logID, r *batchReader, h *series.Head, to ids.Offset, added func(*logformat.Batch) bool) error {
	var turn yield.Turn
	more, previous := true, ids.Offset(0)
	err := s.Logs.Read(logformat.NewRangeCursor(ctx, id.p, id.stream, h.End, to), func(b *logformat.Batch) (bool, error) {
		at := b.Visible
		if !more && at != previous { // a transaction stays whole
			to = at
			return false, errEnough
		}
		if err := b.HideBelow(r.start); err != nil {
			return false, err
		}
		raw, err := r.buf.Raw(b)
		if err != nil {
			return false, err
		}
		meta := b.Meta(id.p)
		valid, err := r.loader.Add(h, at, raw, meta)
		end := b.BaseOffset + ids.Offset(b.Count)
		if valid && at == b.BaseOffset && err == nil {
			s.Valid(id.p, id.stream, at, end)
		}
		more, previous, to = added(b), at, max(to, end)
		turn.Check()
		return true, err
	})
	if h.End = to; err == errEnough {
		return nil
	}
	return err
}

// advance extends the head towards an offset while wanted is true for it, and memory allows. It reports whether the head has arrived.
func (x *logIndex) advance(ctx context.Context, def *streamv1.Stream, end ids.Offset, wanted func(*series.Head) bool) (arrived bool, err error) {
	x.lock.RLock()
	arrived = x.floor >= end || x.head != nil && x.head.End >= end
	x.lock.RUnlock()
	for moved := true; moved && !arrived && err == nil; err = cmp.Or(err, ctx.Err()) {
		// A canceled query must not discard the head.
		arrived, moved, err = x.step(x.Scope.Serving(), def, end, wanted)
	}
	return arrived, err
}

// step is the part of advance for which the lock is held.
func (x *logIndex) step(ctx context.Context, def *streamv1.Stream, end ids.Offset, wanted func(*series.Head) bool) (arrived, moved bool, err error) {
	x.lock.Lock()
	defer x.lock.Unlock()
	if err := x.prepare(def, end); err != nil || x.head == nil || x.head.End >= end {
		return err == nil, false, err
	}
	h := x.head
	fits := func() bool { return wanted(h) && !h.Full() && x.headBytes.Load() < x.headLimit() }
	if !fits() {
		return false, false, nil
	}
	defer func() {
		if !moved { // an error or a panic has left a part of a batch in the head
			x.dropHead()
		}
	}()
	err = x.fill(ctx, x.logID, x.reader, h, min(end, h.End+stepOffsets), func(b *logformat.Batch) bool {
		x.noteAppend(time.UnixMicro(b.TimeMicros))
		x.account(int64(h.Bytes()))
		return fits()
	})
	return h.End >= end && err == nil, err == nil, err
}

// prepare makes a head and its reader, unless the files reach up to an offset.
func (x *logIndex) prepare(def *streamv1.Stream, end ids.Offset) error {
	log, err := x.Logs.End(x.p, x.stream)
	if err != nil || x.closed {
		return err
	}
	if x.head != nil && x.head.End < log.Local {
		x.dropHead()
	}
	if x.head == nil {
		sealed, err := x.files.LastEnd()
		if x.floor = max(x.floor, sealed, log.Local); err != nil || x.floor >= end {
			return err
		}
		x.head, x.began = series.NewHead(x.floor), time.Time{}
	}
	if x.reader == nil || x.reader.def != def {
		x.reader, err = newBatchReader(def)
	}
	return err
}

func (x *logIndex) noteAppend(at time.Time) {
	if x.began.IsZero() {
		x.began = at
	}
	if !x.last.IsZero() {
		x.pause = min(max(x.pause-x.pause/256, at.Sub(x.last)), maxPause)
	}
	x.last = at
}

func (x *logIndex) account(bytes int64) {
	x.headBytes.Add(bytes - x.bytes)
	x.bytes = bytes
}

func (x *logIndex) dropHead() {
	x.head, x.reader, x.written = nil, nil, 0
	x.account(0)
}

func (x *logIndex) close() {
	x.lock.Lock()
	defer x.lock.Unlock()
	x.closed = true
	x.dropHead()
}

func compareEnd(s series.Span, end ids.Offset) int { return cmp.Compare(s.End, end) }

// skip returns the first offset from one on that may have samples between two times.
func (x *logIndex) skip(from ids.Offset, minTime, maxTime int64) ids.Offset {
	x.spansLock.Lock()
	defer x.spansLock.Unlock()
	i, _ := slices.BinarySearchFunc(x.spans, from+1, compareEnd)
	for ; i < len(x.spans) && x.spans[i].From <= from && !x.spans[i].Overlaps(minTime, maxTime); i++ {
		from = x.spans[i].End
	}
	return from
}

// remember adds a span, and forgets those below the log's start. A span describes records, so it stays true when files change.
func (x *logIndex) remember(s series.Span, start ids.Offset) {
	x.spansLock.Lock()
	defer x.spansLock.Unlock()
	first, _ := slices.BinarySearchFunc(x.spans, s.From+1, compareEnd)
	after, _ := slices.BinarySearchFunc(x.spans, s.End+1, compareEnd)
	x.spans = slices.Replace(x.spans, first, after, s)
	for len(x.spans) > maxSpans || len(x.spans) > 0 && x.spans[0].End <= start {
		x.spans = x.spans[1:]
	}
}
