package mysql

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/connect"
)

// A snapshot reads chunks while the reader follows the log, without locks or long transactions. DESIGN.md explains why the result is exact.

const (
	// maxChangedBytes bounds the keys in the window.
	maxChangedBytes = 16 << 20
	// snapshotDelay gathers the causes for a new snapshot that occur in quick succession.
	snapshotDelay = 500 * time.Millisecond
	// snapshotRest is the pause between two snapshots of a table, as a multiple of the time that the first one spent querying the server.
	snapshotRest = 4
	// visibilityInterval is the shortest time between two checks that the start of the window is visible.
	visibilityInterval = 5 * time.Millisecond
)

// snapshotState is the progress of an unfinished snapshot.
type snapshotState struct {
	After  []string `json:"after,omitempty"`  // see chunk
	Legacy []string `json:"legacy,omitempty"` // see legacyBounds
}

type changedKey struct {
	feed *feed
	key  string
}

// snapshots is the state that the snapshots of all tables share. Tables take turns, and one chunk is held at a time.
type snapshots struct {
	// The window is the part of the log from start to the reader's place. The log has supplied the rows that changed in it, so chunks omit them.
	start        coordinates
	transactions int  // in the window
	visible      bool // queries see all transactions before start
	checkAt      time.Time
	changed      map[changedKey]struct{}
	changedBytes int

	held *heldChunk
	turn int
}

// heldChunk waits until the reader has passed all transactions that its query may have seen.
type heldChunk struct {
	*chunk
	feed  *feed
	until coordinates
	err   error // of the query; DDL before until may explain it
}

// discard forgets the chunk of a table, so that it is read again.
func (s *snapshots) discard(f *feed) {
	if s.held != nil && s.held.feed == f {
		s.held = nil
	}
}

// filterHeld removes the rows that changed in the window from the held chunk.
func (s *snapshots) filterHeld() {
	if h := s.held; h != nil && h.err == nil && len(s.changed) > 0 {
		h.rows = slices.DeleteFunc(h.rows, func(row change) bool {
			_, changed := s.changed[changedKey{h.feed, string(row.Key)}]
			return changed && row.Key != nil
		})
	}
}

// resetWindow starts a new window at the reader's place.
func (r *reader) resetWindow() {
	s := &r.snapshots
	s.filterHeld()
	s.start, s.transactions, s.visible, s.changed, s.changedBytes = r.log.at, 0, false, map[changedKey]struct{}{}, 0
}

// noteCommit adds a committed transaction to the window.
func (r *reader) noteCommit(t *transaction) {
	s := &r.snapshots
	s.transactions++
	for _, c := range t.retained {
		if c.feed.state.Snapshot != nil && c.Key != nil {
			s.changed[changedKey{c.feed, string(c.Key)}] = struct{}{}
			s.changedBytes += len(c.Key) + 64
		}
	}
	for _, f := range t.incomplete {
		s.discard(f)
	}
	if len(t.incomplete) > 0 || s.changedBytes > maxChangedBytes {
		r.resetWindow()
	}
}

func (r *reader) beginSnapshot(f *feed) {
	if f.state.Stale != "" {
		r.capture.spec.Log.Info("taking a new snapshot", "table", f.Name, "reason", f.state.Stale)
	}
	f.state.Snapshot, f.state.Stale, f.dirty, f.snapshotWork = &snapshotState{}, "", true, 0
	f.intake.BeginSnapshot()
	r.resetWindow()
}

// advanceSnapshots reads and applies chunks until the reader has to see more of the log.
func (r *reader) advanceSnapshots(ctx context.Context) error {
	s := &r.snapshots
	for {
		if h := s.held; h != nil && h.feed.phase == following {
			if r.log.at.before(h.until) {
				return nil
			}
			if err := r.applyChunk(ctx); err != nil {
				return err
			}
		}
		s.held = nil
		f := r.nextSnapshot()
		if f == nil {
			return nil
		}
		if f.state.Snapshot == nil {
			r.beginSnapshot(f)
			if err := r.endUnit(ctx); err != nil {
				return err
			}
		}
		if !s.visible && time.Now().After(s.checkAt) {
			var err error
			if s.visible, err = r.server.isVisible(ctx, s.start, s.transactions); err != nil {
				return err
			}
			if !s.visible {
				s.checkAt = time.Now().Add(visibilityInterval)
			}
		}
		if !s.visible {
			return nil
		}
		if err := r.readChunk(ctx, f); err != nil {
			return err
		}
	}
}

// nextSnapshot returns the next table that can read a chunk or begin a snapshot, or nil.
func (r *reader) nextSnapshot() *feed {
	now := time.Now()
	for range r.feeds {
		r.snapshots.turn = (r.snapshots.turn + 1) % len(r.feeds)
		f := r.feeds[r.snapshots.turn]
		if f.phase == following && f.state.Altered == nil && now.After(f.retryAt) && (f.state.Snapshot != nil || f.state.Stale != "" && now.After(f.snapshotAt)) {
			return f
		}
	}
	return nil
}

func (r *reader) readChunk(ctx context.Context, f *feed) (err error) {
	progress := f.state.Snapshot
	if progress.Legacy != nil {
		progress.After, progress.Legacy = legacyBounds(f.chunks.key, progress.Legacy), nil
	}
	started := time.Now()
	h := &heldChunk{feed: f}
	h.chunk, h.err = f.chunks.read(ctx, progress.After)
	f.snapshotWork += time.Since(started)
	if isLockTimeout(h.err) {
		return r.handleTableError(ctx, f, h.err)
	}
	if h.err != nil {
		if h.err = explain(r.server.explainUnreadable(ctx, f.upstream, h.err), "cannot read table %s", f.upstream); connect.IsOutage(h.err) {
			return h.err
		}
	}
	h.until, err = r.server.logEnd(ctx)
	r.snapshots.held = h
	return err
}

func (r *reader) applyChunk(ctx context.Context) error {
	r.snapshots.filterHeld()
	h := r.snapshots.held
	f := h.feed
	if h.err != nil {
		return r.handleTableError(ctx, f, h.err)
	}
	if err := f.send(ctx, h.rows); err != nil {
		return err
	}
	if f.state.Snapshot.After, f.dirty = h.after, true; h.final {
		f.intake.EndSnapshot()
		f.state.Snapshot, f.snapshotAt = nil, time.Now().Add(snapshotRest*f.snapshotWork)
		for _, c := range f.codec.cells {
			if c.labels != nil {
				clear(c.labels.absent)
			}
		}
	}
	return r.endUnit(ctx)
}
