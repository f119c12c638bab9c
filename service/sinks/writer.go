package sinks

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

const (
	// saveEvery is how often the cluster is told how far a sink is, at most.
	saveEvery = time.Second
	// idleEvery is after what time without changes the target is brought to a newer tick all the same.
	idleEvery = 10 * time.Second
	// A transaction that fails after longBatch is followed by smaller batches, of at least minBatchRows.
	longBatch    = 5 * time.Second
	minBatchRows = 16
)

// Writer brings the target of one sink up to date, for as long as it runs.
type Writer struct {
	// Work says what is to be done, as the sink is defined now; it is asked at each beginning.
	Work  func(ctx context.Context) (*Work, error)
	Store Store
	Log   *slog.Logger

	health  connect.Health
	secrets atomic.Pointer[[]string]
	tick    atomic.Uint64 // that the target is at
	rows    atomic.Uint64
	refused atomic.Uint64

	unsupported atomic.Pointer[error] // why the sink does not support VERIFY and RESYNC; nil if it does, or if that is not known yet
	once        sync.Once             // initializes requests
	requests    requests

	watchdog atomic.Pointer[watchdog] // of the sink's current call

	// These fields belong to Run, and outlast its sessions.
	partial   partial
	timeouts  int // since the target last reached a newer tick
	batchRows int // the size at which a batch is full; 0 for fullRows

	startsLate bool // the target has rejected the snapshot as of the sink's creation

	mu   sync.Mutex
	dead DeadLetters
}

// Run writes until ctx ends, again after each failure.
func (w *Writer) Run(ctx context.Context) {
	defer w.channels().end()
	w.health.Keep(ctx, w.Log, w.hidden, w.run)
}

// Retry ends the wait for the next try.
func (w *Writer) Retry() { w.health.Retry() }

func (w *Writer) hidden() []string {
	if s := w.secrets.Load(); s != nil {
		return *s
	}
	return nil
}

// Status is how a sink does.
type Status struct {
	State   string
	Error   string // the last one
	At      time.Time
	Retries uint64
	Tick    ids.Tick // the target is as of it; 0: not known yet
	Rows    uint64   // written since the writer began
	Refused uint64
	// DeadLetters is the number of rows that are set aside and need the user's attention, including those from before the writer began.
	DeadLetters uint64
}

// Status returns how the sink does now.
func (w *Writer) Status() Status {
	s := Status{Tick: ids.Tick(w.tick.Load()), Rows: w.rows.Load(), Refused: w.refused.Load()}
	s.State, s.Error, s.At, s.Retries = w.health.Report()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.dead.Count > 0 && (w.unsupported.Load() == nil || time.Since(w.dead.At) < reportDeadFor) {
		s.DeadLetters = w.dead.Count
	}
	if w.dead.Count > 0 && (s.Error == "" || s.State == connect.Running && w.dead.At.After(s.At)) {
		s.Error, s.At = "a row was stored as a dead letter: "+w.dead.Reason, w.dead.At
	}
	if d := w.watchdog.Load(); d != nil && (s.State == connect.Running || s.State == connect.Snapshot) {
		if stall := d.stall.Load(); stall != nil {
			s.State, s.Error, s.At = connect.Away, connect.Scrub(*stall, w.hidden()), time.Now()
		}
	}
	return s
}

// session is a Writer from the opening of its sink to the next failure.
type session struct {
	*Writer
	*Work
	sink     connect.Sink
	progress Progress
	gathered []gathered // batches that are not durable yet
	at       ids.Tick   // that the target is at, or has taken in; 0: nothing was written yet
	saved    time.Time
	flushed  time.Time
	target   int64 // its identity

	keepsTick  bool     // the target stores the sink's position
	pending    *request // received but not answered yet
	unsaved    bool     // the offsets of a stream have advanced since the last save
	stopped    bool     // a row was refused with on_error = 'stop'
	duplicates duplicates
	unreadable error // the feed's error while reading all rows
}

func (w *Writer) run(ctx context.Context) error {
	work, err := w.Work(ctx)
	if err != nil {
		return err
	}
	secrets := work.Sink.Options.Secrets()
	w.secrets.Store(&secrets)
	s := &session{Writer: w, Work: work}
	if s.progress, err = w.Store.Begin(ctx); err != nil {
		return err
	}
	defer s.reply(answer{failed: true})
	if err := s.loadDeadLetters(ctx); err != nil {
		return err
	}
	work.Sink.Epoch, work.Sink.Tell = s.progress.Epoch+work.Epochs, w.health.Note
	if s.sink, err = work.Connector.OpenSink(ctx, work.Sink); err != nil {
		return err
	}
	defer func() {
		if err := s.sink.Close(); err != nil {
			w.Log.Debug("could not close a sink's connection", "error", connect.Scrub(err.Error(), secrets))
		}
	}()
	tick, kept, err := s.sink.Position(ctx)
	if err != nil {
		return err
	}
	s.checkSupport(ctx)
	if s.at, s.keepsTick = s.progress.Tick, kept; kept {
		s.at = max(ids.Tick(tick), s.progress.From)
	}
	if err := s.recognise(ctx); err != nil {
		return err
	}
	if s.progress.Offsets == nil {
		s.progress.Offsets = map[int64]int64{}
	}
	s.loadPartial()
	if err := s.begin(ctx); err != nil {
		return err
	}
	w.tick.Store(uint64(s.progress.Tick))
	defer s.saveOffsets(ctx)
	return s.follow(ctx)
}

// begin brings the target to a tick from which on changes can be followed.
func (s *session) begin(ctx context.Context) error {
	if s.Stream {
		return s.beginStream(ctx)
	}
	snapshot := s.Sink.Options.Bool("snapshot")
	switch {
	case s.progress.Round != s.Round && s.Start == Latest:
		if err := s.skip(ctx); err != nil {
			return err
		}
	case s.progress.Round != s.Round:
		err := s.whole(ctx)
		if errors.Is(err, connect.ErrCantReplace) { // who asked for all rows knows that others may be left
			s.at = 0
			err = s.whole(ctx)
		}
		return err
	case s.at == 0 && snapshot, s.Restored > 0 && s.progress.Tick <= s.Restored && snapshot && len(s.Sink.Key) > 0: // after a restore the target may be ahead, with rows that aren't here
		return s.whole(ctx)
	case s.at == 0:
		s.at = s.Created
	default:
		return nil
	}
	s.progress.Round = s.Round
	return s.save(ctx, s.at)
}

// skip passes over what the target lacks.
func (s *session) skip(ctx context.Context) error {
	now, err := s.Feed.Newest(ctx)
	s.at, s.progress.From = now, now
	return err
}

// follow writes the changes after the tick that the target is at, until something fails.
func (s *session) follow(ctx context.Context) error {
	for {
		s.health.Set(connect.Running)
		err := s.followOnce(ctx)
		switch {
		case errors.Is(err, errRequest):
			if err := s.serve(ctx); err != nil {
				return err
			}
			continue
		case !errors.Is(err, ErrNotKept):
			return err
		case s.Stream:
			return s.overtaken(ctx, err)
		}
		s.Writer.Log.Warn("the changes that the target is missing are no longer retained, so all rows are written again", "since", s.at)
		if err := s.whole(ctx); err != nil {
			return err
		}
	}
}

// followOnce is follow until the feed or the target fails.
func (s *session) followOnce(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	g := newGathering(ctx, s.Work, s.at, s.health.Note)
	g.resumeAt(s.interrupted(false))
	g.limitRows(s.batchRows)
	var to Changes = g
	if s.Stream {
		to = gapCheck{g, maps.Clone(s.progress.Offsets)}
	} else if len(s.Sink.Key) == 0 {
		to = insertsOnly{g, s.health.Note}
	}
	var feed sync.WaitGroup
	feed.Go(func() { cancel(s.Feed.Follow(ctx, s.at, to)) })
	err := s.writeAll(ctx, g)
	if ctx.Err() != nil { // whatever the sink says then
		err = context.Cause(ctx)
	}
	cancel(err)
	feed.Wait()
	return err
}

// insertsOnly reports removals, which a sink without a key cannot write. They occur when its append-only view is replaced.
type insertsOnly struct {
	Changes
	note func(string)
}

func (c insertsOnly) Change(tick ids.Tick, rows *record.Delta, last bool) error {
	if rows != nil && slices.ContainsFunc(rows.Weights, func(w int64) bool { return w < 0 }) {
		c.note("the view was replaced, and the target keeps rows that the view no longer has, because the sink has no key")
	}
	return c.Changes.Change(tick, rows, last)
}

// writeAll writes one batch after another. It returns errRequest when the pending request can be served.
func (s *session) writeAll(ctx context.Context, g *gathering) error {
	every := s.Sink.Options.Duration("commit")
	wrote := time.Now()
	for began := wrote; ; {
		wait, requests := every-time.Since(began), s.channels().next
		if s.pending != nil {
			wait, requests = requestPoll, nil
		}
		b, r, err := g.take(ctx, wait, requests)
		if err != nil {
			return err
		}
		// A resync does not wait for the batch, because the difference that it repairs may be what makes the batch fail.
		if s.pending = cmp.Or(s.pending, r); s.pending != nil && s.pending.resync {
			return errRequest
		}
		began = time.Now()
		due := s.pending != nil && !b.resumed && b.tick >= s.pending.least
		if len(b.entries) > 0 || b.tick > s.at && (due || began.Sub(wrote) >= idleEvery) {
			if err := s.writeBatch(ctx, b); err != nil {
				return err
			}
			wrote = time.Now()
			g.limitRows(s.batchRows)
		}
		s.duplicates.checked = s.duplicates.checked && len(b.entries) == 0
		if err := s.reportDuplicates(ctx); err != nil {
			return err
		}
		s.handedOver(b)
		if err := s.settle(ctx, b.tick, false); err != nil {
			return err
		}
		if due {
			return errRequest
		}
	}
}

func (s *session) writeBatch(ctx context.Context, b *batch) error {
	if err := s.sameTarget(ctx); err != nil {
		return err
	}
	began, c := time.Now(), &connect.Commit{Tick: uint64(b.tick), Previous: uint64(s.at), Changes: b.changes()}
	err := s.write(ctx, c)
	// A transactional target loses the whole batch in a failure, so it can only keep its progress through smaller batches.
	switch long := time.Since(began) >= longBatch; {
	case long && connect.IsOutage(err) && s.keepsTick:
		s.batchRows = max(min(len(b.entries), fullRows)/4, minBatchRows)
	case long && err == nil:
		s.batchRows = min(s.batchRows+s.batchRows/8, fullRows)
	case !connect.IsOutage(err):
		s.batchRows = min(2*s.batchRows, fullRows)
	}
	return err
}

// write hands a commit to the sink, and stores the progress within it about once a second.
func (s *session) write(ctx context.Context, c *connect.Commit) error {
	r, d := &refuser{session: s, ctx: ctx, commit: c}, s.newWatchdog()
	c.Refuse, c.Ledger = r.refuse, s.ledgerFor(c)
	if d.each = s.partialSaver(); c.HasAllRows() && s.keepsTick {
		d.limit = 0 // one statement may have to process all rows, and canceling it would undo the whole snapshot
	}
	var rows uint64
	changes := c.Changes
	c.Changes = func(yield func(*connect.Change, error) bool) {
		n := uint64(0) // they may be ranged over again
		for ch, err := range changes {
			n++
			rows = max(rows, n)
			if d.Advance(); !yield(ch, err) {
				return
			}
		}
	}
	err := s.watch(ctx, d, func(ctx context.Context) error { return s.sink.Write(ctx, c) })
	if err == nil {
		err = r.flush()
	}
	if err != nil {
		last, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		defer context.AfterFunc(ctx, func() { time.AfterFunc(lastSaveLimit, cancel) })()
		if failed := d.each(last); failed != nil {
			s.Writer.Log.Debug("could not store the progress of an interrupted commit, so more of it is repeated", "error", failed)
		}
		return err
	}
	s.dropPartial()
	s.at = ids.Tick(c.Tick)
	s.health.Progress()
	s.Writer.rows.Add(rows - min(rows, r.count))
	return nil
}

// settle tells the cluster now and then how far the target is: at a tick, or as far as a sink that gathers says.
func (s *session) settle(ctx context.Context, tick ids.Tick, now bool) error {
	if g, ok := s.sink.(connect.Gatherer); ok {
		if !now && time.Since(s.flushed) < saveEvery {
			return nil
		}
		var durable uint64
		err := s.watch(ctx, s.newWatchdog(), func(ctx context.Context) (err error) {
			durable, err = g.Flush(ctx)
			return err
		})
		if err != nil {
			return err
		}
		s.flushed, tick = time.Now(), ids.Tick(durable)
	}
	s.durable(tick)
	if s.tick.Swap(uint64(tick)) < uint64(tick) && tick <= s.at {
		s.timeouts = 0
	}
	if !now && time.Since(s.saved) < saveEvery {
		return nil
	}
	return s.save(ctx, tick)
}

func (s *session) save(ctx context.Context, tick ids.Tick) error {
	s.progress.Tick, s.saved = tick, time.Now()
	if s.target != 0 {
		s.progress.Offsets[identityKey] = s.target
	}
	err := s.Store.Save(ctx, s.progress)
	s.unsaved = s.unsaved && err != nil
	return err
}
