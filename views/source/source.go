package source

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/memory"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/scheduler"
	"github.com/millrace/millrace/views/shuffle"
	"github.com/millrace/millrace/views/store"
)

// Source reads one input of a view on a partition's primary. It is a scheduler.Task, and its other methods are safe for concurrent use.
type Source struct {
	scheduler.TaskState

	// immutable
	host  *Host
	set   *Set
	view  *graph.View
	plan  *graph.Source
	up    Upstream // whose output it reads; nil: it reads a log
	p     ids.PartitionID
	slot  ids.Slot // of p, among those of the source
	to    ids.Slot // the LocalTarget of that slot
	epoch ids.Epoch

	// mu guards who reads and where. It is free while a chunk is read: reading may take long, and Configure waits for mu.
	mu      sync.Mutex
	readers []*Reader
	scans   []*scan // each reader is in one at most
	reading *scan   // a worker makes steps from it: nobody else closes what it has open
	turn    int
	stopped bool          // no reader gets a step any more
	alarm   *time.Timer   // wakes the source later
	rings   time.Time     // when alarm does
	pause   time.Duration // before the next try after an error of the log; 0: the last one went well
	until   time.Time     // nothing is read before
	// durable is how far each target partition of each consumer will never ask again; 0 until it says so.
	durable  [][]ids.Offset
	opRows   []uint64  // by operator, as of the last chunk
	opTimes  []uint64  // likewise, in nanoseconds
	cpuTime  uint64    // of the operators, and of reading and sending the rows
	rowsIn   uint64    // read
	seekers  []*Reader // without a scan, for which retained was asked
	retained Retained  // by up
	outrun   bool      // up has changed more since the view's created_tick than can be taken back

	// for who can't wait for mu
	ended            atomic.Bool   // as stopped: a worker gives its chunk up
	low              atomic.Uint64 // the least of durable
	keptUp, lowMoved atomic.Int64  // when it last read a recent tick, and when low last changed, in nanoseconds; see KeepsUp
	behind           atomic.Uint64 // everything of up's output to this tick has been read by all that read here
	waiting          atomic.Bool   // some reader waits until up has reached the view's created_tick
	bulk             atomic.Bool   // the last chunk was history, or far behind
	light            atomic.Bool   // it was of a stream, with few records in each tick: the next may be deferred
	paced            atomic.Bool   // a timer of Host.pace will wake it
	scratch          atomic.Int64  // this and the next: see keepScratch
	worked           atomic.Int64  // when the last chunk was read, in nanoseconds

	baseRows, baseRead atomic.Int64 // of up's rows as of the view's created_tick, over all scans that were begun: see BackfillProgress

	deferred bool // it is among the host's deferredSources, whose mu guards this

	spares shuffle.Recycler

	// used by run alone, of which there is one at a time
	workspace *workspace     // nil between two chunks
	account   memory.Account // what it holds of the tick
	cols      []int          // of up's, that are read
	want      []bool         // by target partition: the scan's readers want its rows
	shared    *columnSet     // the columns that it reads are at sharedAt in batches decoded to shared
	sharedAt  []int
}

// scan is a place in the log from which steps are being made, and the readers that get them.
type scan struct {
	pos      progress.Position
	dec      *formats.Decoder
	in       *record.Delta // decoded, not yet pushed
	readers  []*Reader
	notTill  time.Time // when the scan begins
	atTail   bool      // the last chunk reached the closed tick
	started  bool
	readTo   ids.Tick // everything up to this closed tick has been read
	skipping bool     // dec takes event times only: history that doesn't count
	out      outputScan
	fetched  prefetched
	open     map[uint64]ids.Offset // transactions that haven't ended at pos: their first offsets, by producer
	bulk     bulkOutcome           // of the bulk transaction that a backfill has met last
	consumer int                   // of the first reader
}

// NewSource returns a source for one epoch of a partition. up is nil if the plan reads a log. The caller must eventually call Stop.
func (set *Set) NewSource(plan *graph.Source, p ids.PartitionID, epoch ids.Epoch, up Upstream) *Source {
	slot := plan.Slots.Of(p)
	s := &Source{host: set.host, set: set, view: set.view, plan: plan, p: p, slot: slot, to: plan.LocalTarget(slot), epoch: epoch, up: up, account: set.mode.Usage.NewAccount()}
	s.Join(set.mode.Tasks, false)
	for range plan.Consumers {
		s.durable = append(s.durable, make([]ids.Offset, plan.View.Partitions))
	}
	s.keptUp.Store(time.Now().UnixNano())
	s.lowMoved.Store(time.Now().UnixNano())
	set.host.decoded.add(p, plan.Log)
	return s
}

// Plan returns what the source runs.
func (s *Source) Plan() *graph.Source { return s.plan }

// Partition returns the partition that the source reads.
func (s *Source) Partition() ids.PartitionID { return s.p }

// Epoch returns the partition's epoch for which the source was created.
func (s *Source) Epoch() ids.Epoch { return s.epoch }

// Upstream returns the stage whose output the source reads, or nil if it reads a log.
func (s *Source) Upstream() Upstream { return s.up }

// Watched reports whether a client waits for the ticks of the source's view.
func (s *Source) Watched() bool { return s.set.owner.Watched() }

// LowWater returns the lowest offset, or tick of an output, that any target may still request.
func (s *Source) LowWater() ids.Offset {
	if s.set.mode.Released && (s.up == nil || s.plan.InputView != 0) {
		return math.MaxUint64
	}
	return ids.Offset(s.low.Load())
}

// EachPosition calls fn with each reader's position. The source's lock is held meanwhile.
func (s *Source) EachPosition(fn func(progress.Position)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.readers {
		fn(r.pos)
	}
}

// Background implements scheduler.Task. It is true during a backfill, and while the source lags.
func (s *Source) Background() bool { return s.bulk.Load() }

// Stop ends the source and refuses its readers. None of them receives a step afterwards.
func (s *Source) Stop(reason string) {
	s.ended.Store(true)
	s.mu.Lock()
	readers := s.readers
	for _, sc := range s.scans {
		if sc != s.reading {
			sc.out.close() // the worker that reads the other one does it
		}
	}
	if !s.stopped {
		s.host.decoded.remove(s.p, s.plan.Log)
	}
	s.stopped, s.readers, s.scans = true, nil, nil
	s.host.deps.Memory.AddScratch(-s.scratch.Swap(0))
	if s.alarm != nil {
		s.alarm.Stop()
	}
	for _, r := range readers {
		r.closed = true
	}
	s.mu.Unlock()
	for _, r := range readers {
		r.refused(Refusal{Reason: reason})
	}
}

// wakeAt makes the source run at a time, or earlier if its only alarm is set already. A run that comes too early must therefore call wakeAt again.
// Called with mu held.
func (s *Source) wakeAt(at time.Time) {
	if now := time.Now(); s.alarm != nil && s.rings.After(now) && !s.rings.After(at) {
		return // it rings before
	}
	if s.alarm != nil {
		s.alarm.Stop()
	}
	s.rings = at
	s.alarm = time.AfterFunc(time.Until(at), func() { s.host.deps.Scheduler.Wake(s) })
}

// Run implements scheduler.Task. It reads one chunk of one scan.
func (s *Source) Run() bool {
	if s.set.mode.Paused || s.set.owner.Failed() {
		return false
	}
	closed := s.closed()
	s.mu.Lock()
	now := time.Now()
	if s.stopped || now.Before(s.until) {
		if !s.stopped {
			s.wakeAt(s.until)
		}
		s.mu.Unlock()
		return false
	}
	if s.unplaced() {
		if err := s.checkReaders(); err != nil {
			s.retry(err)
			s.mu.Unlock()
			return false
		}
		if s.learnRetained(); s.stopped {
			s.mu.Unlock()
			return false
		}
		s.place(now)
	}
	sc := s.choose(closed, now)
	c := &chunk{source: s, scan: sc, closed: closed}
	if sc != nil {
		s.want = wanted(s.want, sc.readers, s.view.Partitions)
		c.stops = s.stops(sc)
	}
	s.reading = sc
	s.mu.Unlock()
	if sc == nil {
		return false
	}
	defer s.set.owner.Worked()
	s.account.Begin(sc.pos.Through < s.view.Created)
	err := scheduler.Guard(s.host.deps.Logger, c.read)
	s.account.End()
	s.account.Free()
	if trace := s.host.deps.Trace; trace != nil && err == nil {
		trace(s, c.steps, now)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measure(c)
	s.set.workspaces[s.plan.Index].giveBack(s.workspace, err == nil && !s.stopped, now)
	s.reading, s.workspace = nil, nil
	if s.stopped {
		sc.out.close()
		return false
	}
	s.publish(sc, c.steps)
	s.noteDamage(err)
	if err != nil {
		return s.trouble(c, err)
	}
	s.pause = 0
	if c.waits {
		return true // another scan may have work
	}
	if sc.pos.Through+liveLag >= closed {
		s.keptUp.Store(now.UnixNano())
	}
	if sc.atTail = !c.cut; sc.atTail {
		sc.readTo = c.closed
	}
	s.keepScratch(now)
	s.bulk.Store(sc.pos.Through < s.view.Created || c.cut)
	s.light.Store(c.live && !c.cut && c.bytes <= deferBytes*len(c.steps) && !s.plan.Log.Compacted())
	s.merge(sc)
	s.noteBehind()
	return !s.finished(sc, closed) // choose says whether there is more
}

// unplaced tells whether a reader has no scan, or a scan no reader. Called with mu held.
func (s *Source) unplaced() bool {
	return slices.ContainsFunc(s.readers, func(r *Reader) bool { return r.scan == nil }) ||
		slices.ContainsFunc(s.scans, func(sc *scan) bool { return len(sc.readers) == 0 })
}

// finished tells whether nothing is left to read up to a tick for anybody, as it mostly is in live ticks: whatever comes later wakes the source.
// Called with mu held.
func (s *Source) finished(sc *scan, closed ids.Tick) bool {
	return s.up == nil && len(s.scans) == 1 && s.scans[0] == sc && sc.readTo >= closed && !s.unplaced()
}

// watch ends the work on a tick that takes too much memory, or that nobody waits for.
func (s *Source) watch(more int64) error {
	if s.ended.Load() {
		return fault.New(fault.Canceled, "partition %d of view %q is no longer read on this node", s.p, s.view.Name)
	}
	return s.account.Grow(more)
}

// endTick ends a tick of the fragment. Its rows stay in memory until the chunk's steps are delivered, and so do their bytes in the account.
func (s *Source) endTick(tick ids.Tick) (*record.Delta, error) {
	return s.workspace.frag.EndTick(tick, operator.NoMarks)
}

// measure notes what a chunk has done. Called with mu held.
func (s *Source) measure(c *chunk) {
	s.rowsIn += c.rows
	if s.workspace != nil && s.workspace.frag != nil {
		s.opRows, s.opTimes = s.workspace.addRows(s.opRows), s.workspace.frag.AddOpTimes(s.opTimes)
	}
	s.cpuTime = uint64(s.account.Meter().Elapsed())
}

// closed is the tick up to which what the source reads is final and here.
func (s *Source) closed() ids.Tick {
	if s.up == nil {
		closed := s.host.deps.Closed.Local(s.p, s.epoch) // first, because the node learns of a change before it closes a later tick
		return min(closed, s.host.knownUntil(s.plan.Log))
	}
	done, _ := s.up.Progress()
	return done
}

// trouble handles a failed chunk: what the log can't give now is tried again, all else ends the view on this node.
func (s *Source) trouble(c *chunk, err error) bool {
	sc := c.scan
	if errors.Is(err, fault.Of(fault.Canceled)) {
		// The source is about to stop, and may run once more before it has: what the chunk had read must not count as sent.
		s.drop(sc)
		s.dropScratch()
		return false
	}
	if !c.logErr {
		s.set.owner.Fail(max(c.tick, s.view.Created), err)
		return false
	}
	if f := (*fault.Error)(nil); s.plan.InputView != 0 && sc.pos.Through < s.view.Created && errors.As(err, &f) && f.GetReason() == store.ReasonNotRetained {
		s.outrun = true // trying again can't help: the changes only get more
	}
	// The scan may have read ahead of the steps that it made: it begins again where its readers are.
	s.drop(sc)
	s.dropScratch()
	s.retry(err)
	return false
}

// retry lets the source run again after a pause.
func (s *Source) retry(err error) {
	s.pause = s.host.cfg.Backoff.After(s.pause)
	if s.pause == s.host.cfg.Backoff.Max {
		s.host.deps.Logger.Warn("a view could not read its stream's log; retrying", "view", s.view.Name, "partition", s.p, "error", err)
	}
	s.until = time.Now().Add(s.pause)
	s.wakeAt(s.until)
}

// checkReaders looks whether the log still has all that new readers need, and moves those that have nothing yet to its start, which
// retention may have moved before the view was made. A reader that needs more is sent away: its targets would count from less than
// they should. Called with mu held.
func (s *Source) checkReaders() error {
	if s.up != nil || s.plan.Log.ID == 0 {
		return nil
	}
	for _, r := range slices.Clone(s.readers) {
		if r.checked || r.scan != nil {
			continue
		}
		start, since, err := s.host.deps.Logs.Start(s.p, s.plan.Log.StoredIn())
		if err != nil {
			return err
		}
		fresh := r.pos.Offset == 0 && r.pos.Through < s.view.Created
		switch {
		case start <= r.pos.Low():
		// A target that found the log empty may have passed the view's creation without a step of this source, and so without an offset.
		case r.pos.Offset == 0 && since <= s.view.Origin, fresh && s.startDoes(r):
			r.pos.Offset = start
		case s.plan.Log.Compacted() && r.lastResort:
			// What was removed is told by later records: the view's rows would be right now, but not its changes since it was made.
			s.set.owner.Restart()
			return fault.New(fault.Unavailable, "view %q is restarting", s.view.Name)
		default:
			need := fmt.Sprintf("from offset %d", r.pos.Low())
			if fresh {
				need = "as of the view's creation"
			}
			s.sendAway(r, Refusal{
				Reason:     fmt.Sprintf("the records of %q %s are needed, but the log now starts at offset %d", s.plan.Log.Stream.Name, need, start),
				Truncation: &Truncation{start, s.plan.Log.Compacted()},
			})
			continue
		}
		r.checked = true
	}
	return nil
}

// startDoes tells whether a reader from the beginning can do with a log whose front was removed since the view was made: only event
// times are wanted, or the view is so young that all that was removed is told by records from before it.
func (s *Source) startDoes(r *Reader) bool {
	if !slices.Contains(r.want, true) {
		return true
	}
	return s.plan.Log.Compacted() && s.closed() <= s.view.Created+s.host.cfg.RetainTicks
}

// sendAway refuses and drops a reader that can't be served. Called with mu held.
func (s *Source) sendAway(r *Reader, why Refusal) {
	s.readers = without(s.readers, r)
	r.closed = true
	r.refused(why)
}

// drop takes a scan away from its readers. Called with mu held.
func (s *Source) drop(sc *scan) {
	for _, r := range sc.readers {
		r.scan, r.checked = nil, false
		if sc.out.begun() { // it has a piece of a tick that can't be sent again
			s.readers = without(s.readers, r)
			r.closed = true
			r.refused(Refusal{Reason: "a stage's output could not be read to its end"})
		}
	}
	sc.readers = nil
	sc.out.close()
	for i, o := range s.scans {
		if o == sc {
			s.scans = append(s.scans[:i], s.scans[i+1:]...)
			return
		}
	}
}

// choose returns the next scan, in turn, that has something to read and readers with room.
func (s *Source) choose(closed ids.Tick, now time.Time) *scan {
	for range s.scans {
		s.turn++
		sc := s.scans[s.turn%len(s.scans)]
		if sc.readTo >= closed || s.joinsSoon(sc, closed, now) {
			continue
		}
		if sc.fetched.waits(now) {
			s.wakeAt(sc.fetched.retryAt)
			continue
		}
		if !sc.started && now.Before(sc.notTill) && !s.allHere() {
			s.wakeAt(sc.notTill)
			continue
		}
		if s.room(sc, now) {
			sc.started = true
			return sc
		}
	}
	return nil
}

// stallGrace is how long a reader may hold back the others of a scan of history without taking anything.
const stallGrace = time.Second

// room tells whether a scan may make more steps. A reader that is full while others are not is detached: at once from a
// live scan, after a while from a scan of history, where waiting is cheaper than reading everything twice.
func (s *Source) room(sc *scan, now time.Time) bool {
	full := 0
	for _, r := range sc.readers {
		if r.full() {
			full++
			if r.stalled.IsZero() {
				r.stalled = now
			}
		} else {
			r.stalled = time.Time{}
		}
	}
	if full == 0 {
		return true
	}
	if full == len(sc.readers) || sc.out.begun() {
		return false // the readers of a piece of an output can't go on alone
	}
	kept := sc.readers[:0:0]
	wait := time.Time{}
	for _, r := range sc.readers {
		switch {
		case r.stalled.IsZero():
			kept = append(kept, r)
		case !sc.atTail && now.Sub(r.stalled) < stallGrace:
			kept = append(kept, r)
			wait = r.stalled.Add(stallGrace)
		default:
			r.scan = nil
		}
	}
	sc.readers = kept
	if !wait.IsZero() {
		s.wakeAt(wait)
		return false
	}
	return true
}

// publish hands steps to the scan's readers. Called with mu held, so that no reader gets one after it was closed.
func (s *Source) publish(sc *scan, steps []*shuffle.Step) {
	for _, st := range steps {
		if len(sc.readers) > 1 {
			for i := range st.Parts {
				st.Parts[i].Share()
			}
		}
		for _, r := range sc.readers {
			r.take(st, s.to)
		}
	}
}

// merge joins sc with another scan that stands at the same place.
func (s *Source) merge(sc *scan) {
	for _, o := range s.scans {
		if o == sc || o.pos.Offset != sc.pos.Offset || !s.alike(o, sc.pos) || !s.alike(sc, o.pos) {
			continue
		}
		from, to := sc, o
		if to.pos.Through < from.pos.Through {
			from, to = to, from
		}
		for _, r := range from.readers {
			s.join(to, r)
		}
		from.readers = nil
		s.drop(from)
		return
	}
}

// join gives a reader that stands at the scan's place to it.
func (s *Source) join(sc *scan, r *Reader) {
	r.scan = sc
	sc.readers = append(sc.readers, r)
	if r.pos.Through < sc.pos.Through {
		r.take(&shuffle.Step{Through: sc.pos.Through, Position: sc.pos}, s.to)
	}
}

// place finds a scan for every reader that has none and room again.
func (s *Source) place(now time.Time) {
	for i := 0; i < len(s.scans); i++ {
		if len(s.scans[i].readers) == 0 {
			s.drop(s.scans[i])
			i--
		}
	}
	for _, r := range slices.Clone(s.readers) {
		if r.scan != nil || !r.halfEmpty() || !s.serves(r) {
			continue
		}
		var found *scan
		for _, sc := range s.scans {
			if sc.pos.Offset == r.pos.Offset && s.alike(sc, r.pos) && (s.up == nil || r.pos.Through >= s.view.Created || sc.consumer == r.consumer) {
				found = sc
			}
		}
		if found == nil {
			found = &scan{pos: r.pos, readTo: r.pos.Through, consumer: r.consumer}
			if r.pos.Through < s.view.Created {
				found.notTill = now.Add(s.host.cfg.ShareWait)
			}
			s.scans = append(s.scans, found)
		}
		r.stalled = time.Time{}
		s.join(found, r)
	}
}

func wanted(want []bool, readers []*Reader, partitions int) []bool {
	if want == nil {
		want = make([]bool, partitions)
	}
	clear(want)
	for _, r := range readers {
		for _, t := range r.targets {
			want[t] = true
		}
	}
	return want
}

// Attach starts the delivery, possibly before it returns. The error is NotPrimary if the source has stopped.
func (r *Reader) Attach() error {
	s := r.source
	s.mu.Lock()
	if s.stopped || r.closed {
		s.mu.Unlock()
		return fault.New(fault.NotPrimary, "partition %d of view %q is no longer read on this node", s.p, s.view.Name)
	}
	s.readers = append(s.readers, r)
	for _, t := range r.targets {
		s.durable[r.consumer][t] = r.durable // another node's than before, maybe
	}
	s.setLow()
	s.mu.Unlock()
	s.host.deps.Scheduler.Wake(s)
	return nil
}

// Detach ends the delivery. The reader receives no step afterwards.
func (r *Reader) Detach() {
	s := r.source
	s.mu.Lock()
	defer s.mu.Unlock()
	r.closed = true
	s.readers = without(s.readers, r)
	if r.scan != nil {
		r.scan.readers = without(r.scan.readers, r)
	}
}

func without(list []*Reader, r *Reader) []*Reader {
	for i, o := range list {
		if o == r {
			return append(list[:i:i], list[i+1:]...)
		}
	}
	return list
}

// SetDurable records that the reader's targets will never again request input below offset.
func (r *Reader) SetDurable(offset ids.Offset) {
	s := r.source
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range r.targets {
		d := &s.durable[r.consumer][t]
		*d = max(*d, offset)
	}
	s.setLow()
}

// ForgetDurable resets the durable offsets of the targets in partitions that have moved, because their new node may resume from earlier positions.
func (s *Source) ForgetDurable(moved []ids.PartitionID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range s.durable {
		for _, p := range moved {
			if t, ok := s.view.Slots.Find(p); ok {
				d[t] = 0
			}
		}
	}
	s.setLow()
}

// setLow computes low: the lowest offset, or tick of an output, that any target may still ask for.
func (s *Source) setLow() {
	low := ids.Offset(math.MaxUint64)
	for i, in := range s.plan.Consumers {
		switch {
		case int(s.slot) >= in.Span:
		case in.Local:
			low = min(low, s.durable[i][s.to])
		default:
			low = min(low, slices.Min(s.durable[i]))
		}
	}
	if s.low.Swap(uint64(low)) != uint64(low) {
		s.lowMoved.Store(time.Now().UnixNano())
	}
}

// unhashed returns the target of the source's rows if they are not distributed by a key.
func (s *Source) unhashed() ids.Slot {
	if s.plan.Exchange != nil {
		return s.view.Keyless
	}
	return s.to
}
