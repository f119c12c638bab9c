package ledger

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/internal/testsize"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// expected is the model of one job.
type expected struct {
	Record
	version   ids.Offset
	notBefore int64
	attempts  uint32
	lease     uint64
	expires   int64 // 0 unless it is leased
	pinned    bool
	left      bool // its row has left the view
	dead      bool
}

func (j *expected) since() int64 { return max(j.Arrival, j.Due) }

// world drives a ledger with a small window through crashes, and compares it with a model that has every job in memory.
type world struct {
	*testing.T
	*rand.Rand
	options Options
	window  int
	view    bool
	lags    bool // records become visible some time after their arrival
	deletes bool // records are erased and truncated
	now     int64

	ledger  *Ledger
	log     []Record
	arrival int64
	start   ids.Offset
	end     ids.Offset
	erased  offsets.Builder
	entries []*internalv1.QueueEntry
	jobs    map[ids.Offset]*expected // the unfinished ones
	rows    map[uint64][]ids.Offset  // the insertions of the rows that are in the view
	totals  Position
}

func TestSimulation(t *testing.T) {
	for seed := range uint64(testsize.Pick(400, 20_000)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			w := &world{T: t, Rand: r, window: 2 + r.IntN(30), view: seed%3 == 0, now: 1, jobs: map[ids.Offset]*expected{}, rows: map[uint64][]ids.Offset{}}
			w.options = Options{
				LockTimeout: 40, Backoff: r.Int64N(4), MaxBackoff: 9, MaxAttempts: 1 + r.Uint32N(5), DeadLetters: true, Ordered: r.IntN(2) == 0, Delays: seed%3 == 1,
			}
			w.options.Folds, w.lags, w.deletes = w.options.Ordered && !w.view && r.IntN(4) > 0, r.IntN(3) == 0, !w.view && r.IntN(3) == 0
			w.crash()
			steps := []func(){w.produce, w.produce, w.receive, w.receive, w.report, w.report, w.report, w.transact, w.wait, w.bury, w.crash, w.shorten, w.delete}
			if seed%2 == 1 {
				steps = append(steps, w.operate, w.produce)
			}
			for range 400 {
				steps[w.IntN(len(steps))]()
			}
			w.drain()
		})
	}
}

func (w *world) store() { w.entries = append(w.entries, w.ledger.Changes(false)) }

// crash loses everything that has not been stored, and aborts the open transactions.
func (w *world) crash() {
	w.ledger = New()
	for _, e := range w.entries {
		w.ledger.Replay(e)
	}
	w.ledger.Options = w.options
	w.ledger.Start()
	for _, j := range w.jobs {
		j.pinned = false
	}
	w.noticeDeletions()
	w.fill()
	w.expire()
}

// delete erases a range of records, or truncates the log.
func (w *world) delete() {
	if !w.deletes || len(w.log) == 0 || w.IntN(3) > 0 || slices.ContainsFunc(slices.Collect(maps.Values(w.jobs)), func(j *expected) bool { return j.pinned }) {
		return
	}
	w.store() // the driver, not the ledger, counts the jobs that were never indexed
	from := w.IntN(len(w.log))
	to := min(len(w.log), from+1+w.IntN(4))
	if w.IntN(5) == 0 {
		from, w.start = 0, w.log[to-1].Offset+1
	}
	for _, r := range w.log[from:to] {
		if w.jobs[r.Offset] != nil {
			w.totals.Discarded++
		}
		if delete(w.jobs, r.Offset); r.Offset >= w.start {
			w.erased.Add(r.Offset, r.Offset+1)
		}
	}
	w.log = slices.Delete(w.log, from, to)
	w.noticeDeletions()
	w.fill()
}

func (w *world) noticeDeletions() {
	if w.start > 0 {
		w.ledger.Discard(w.now, w.start, 0)
	}
	for _, d := range w.ledger.Suspect(w.erased.Set()) {
		w.ledger.Drop(w.now, d.Offset)
	}
}

func (w *world) shorten() {
	w.entries = append(w.entries[w.IntN(len(w.entries)+1):], w.ledger.Changes(true))
}

func (w *world) add(op Op, row uint64) *Record {
	offset, arrival := w.end+ids.Offset(w.IntN(2)*w.IntN(400)), w.now // gaps make many blocks
	if w.lags {
		arrival = max(1, w.arrival, w.now-w.Int64N(150))
	}
	w.log, w.end, w.arrival = append(w.log, Record{Offset: offset, Arrival: arrival, Op: op, Row: row, Bytes: 1}), offset+1, arrival
	return &w.log[len(w.log)-1]
}

func (w *world) produce() {
	defer w.fill()
	row := w.Uint64N(5)
	if n := len(w.rows[row]); w.view && n > 0 && w.IntN(2) == 0 {
		inserted := w.rows[row][n-1]
		j := w.jobs[inserted]
		if w.rows[row] = w.rows[row][:n-1]; j == nil {
			j = &expected{Record: Record{Offset: inserted}}
		}
		if to := w.Uint64N(10); to < 5 {
			w.add(UpdateFrom, row)
			j.version, w.rows[to] = w.add(UpdateTo, to).Offset, append(w.rows[to], inserted)
		} else if w.add(Delete, row); j.expires == 0 && !j.dead {
			delete(w.jobs, inserted)
		} else {
			j.left = true
		}
		return
	}
	r := w.add(Insert, row)
	if w.options.Ordered {
		r.Key = w.Uint64N(4)
	}
	if w.options.Delays && w.IntN(3) > 0 {
		r.Due = (r.Arrival/50 + w.Int64N(5)) * 50
	}
	w.jobs[r.Offset], w.rows[row] = &expected{Record: *r, version: r.Offset, notBefore: r.Due}, append(w.rows[row], r.Offset)
}

// read returns up to limit records of a range, and where to continue.
func (w *world) read(from, to ids.Offset, limit int) (out []Record, end ids.Offset) {
	for _, r := range w.log {
		if r.Offset >= from && r.Offset < to {
			if out = append(out, r); len(out) == limit {
				return out, r.Offset + 1
			}
		}
	}
	return out, to
}

func (w *world) fill() {
	for l := w.ledger; ; {
		if l.Len() >= w.window/2 {
			l.Fold()
		}
		pos, room := l.Position(), w.window-l.Len()
		followers, folded := l.NextFollowers()
		suspect, isSuspect := l.SuspectBlock()
		uncounted, recounts := l.Uncounted()
		switch block, due := l.DueBlock(w.now); {
		case pos.Indexed < w.end:
			records, next := w.read(pos.Indexed, w.end, 1+w.IntN(5))
			l.Index(w.now, records, 0, next, room)
		case folded:
			records, next := w.read(followers.From, followers.To, 1+w.IntN(20))
			l.Unfold(w.now, followers.From, records, next, room)
		case isSuspect:
			records, _ := w.read(suspect.From, suspect.To, -1)
			l.Wake(w.now, suspect.From, records, 0)
		case recounts && (room <= 0 || pos.Admitted == pos.Indexed || w.IntN(2) == 0): // admissions go on during a recount
			records, next := w.read(uncounted, pos.Indexed, 1+w.IntN(5))
			l.Recount(w.now, records, 0, next)
		case due && room > 0:
			records, _ := w.read(block.From, block.To, -1)
			l.Wake(w.now, block.From, records, room)
		case pos.Admitted < pos.Indexed && room > 0:
			records, next := w.read(pos.Admitted, pos.Indexed, room)
			l.Admit(w.now, records, next)
		case l.Tracked() < pos.Changed:
			l.Track(w.read(l.Tracked(), pos.Changed, 1+w.IntN(20)))
		default:
			return
		}
	}
}

func (w *world) wait() {
	w.now += w.Int64N(25)
	w.expire()
}

func (w *world) expire() {
	w.ledger.Advance(w.now)
	for _, j := range w.jobs {
		if j.expires != 0 && j.expires <= w.now && !j.pinned {
			w.fail(j, j.expires, false)
			w.store() // otherwise a later deletion could turn a dead letter into a withdrawal, which the model cannot predict
		}
	}
}

func (w *world) fail(j *expected, at int64, rejected bool) {
	j.expires, j.dead, j.notBefore = 0, rejected || j.attempts == w.options.MaxAttempts, at+min(w.options.Backoff<<(j.attempts-1), w.options.MaxBackoff)
	if w.totals.Failures++; j.left && !rejected {
		delete(w.jobs, j.Offset)
	}
}

func (w *world) receive() {
	w.fill()
	w.ledger.Advance(w.now)
	lease := w.Uint64()
	demand := &Demand{Lease: lease, Jobs: 1 + w.IntN(4), Bytes: 100}
	var got []Delivery
	if w.IntN(4) > 0 {
		got = w.ledger.Acquire(w.now, demand, Never, nil)
	} else {
		got = w.ledger.Lease(w.now, demand, w.selections(w.ledger.Available(0)), nil)
	}
	for _, d := range got {
		j := w.jobs[d.Offset]
		if j == nil || j.dead || j.expires != 0 || j.notBefore > w.now || d.Attempts != j.attempts+1 || d.Version != j.version {
			w.Fatalf("at %d, delivered %+v, but the job is %+v", w.now, d, j)
		}
		if d.Attempts > 1 && d.Attempts == w.options.MaxAttempts && len(got) > 1 {
			w.Fatalf("the last attempt of %d is in a batch of %d", d.Offset, len(got))
		}
		for _, other := range w.jobs {
			earlier := cmp.Or(cmp.Compare(other.since(), j.since()), cmp.Compare(other.Offset, j.Offset)) < 0
			if other != j && other.Key == j.Key && j.Key != 0 && (other.attempts > 0 || earlier && (!w.lags || other.Due == j.Due && other.delayed() == j.delayed())) {
				w.Fatalf("delivered %+v before %+v has finished", j, other)
			}
		}
		j.attempts, j.lease, j.expires = d.Attempts, lease, w.now+w.options.LockTimeout
	}
	if w.store(); len(got) > 0 || w.ledger.Len() >= w.window {
		return
	}
	busy := map[uint64]bool{}
	for _, j := range w.jobs {
		busy[j.Key] = busy[j.Key] || j.attempts > 0
	}
	for _, j := range w.jobs {
		if (j.Key == 0 || !busy[j.Key]) && j.expires == 0 && !j.dead && j.notBefore <= w.now {
			w.Fatalf("at %d, %+v was not delivered", w.now, j)
		}
	}
}

// selections returns some jobs in a random order.
func (w *world) selections(jobs []Delivery) (out []Selection) {
	SortByOffset(jobs)
	for _, i := range w.Perm(len(jobs)) {
		out = append(out, Selection{Offset: jobs[i].Offset, Attempts: jobs[i].Attempts, Revision: jobs[i].Revision(), Due: w.now + w.Int64N(200) - 50})
	}
	return out
}

// list compares a listing with the model.
func (w *world) list() []Delivery {
	w.fill()
	records, _ := w.read(w.ledger.NextOutside(0), w.end, -1)
	preview := Preview(w.now, w.ledger.Outside(records), false)
	preview.Track(w.read(min(preview.Tracked(), w.end), w.end, -1))
	jobs := append(w.ledger.Window(0, w.end), preview.Window(0, w.end)...)
	for _, d := range jobs {
		if j := w.jobs[d.Offset]; j == nil || d.Version != j.version || d.Attempts != j.attempts {
			w.Fatalf("listed %+v, but the job is %+v", d, j)
		}
	}
	if len(jobs) != len(w.jobs) {
		w.Fatalf("listed %d of %d jobs", len(jobs), len(w.jobs))
	}
	return jobs
}

// operate cancels or reschedules some jobs, wherever they are.
func (w *world) operate() {
	selected := w.selections(w.list())
	selected = selected[:min(len(selected), 1+w.IntN(3))]
	op, records, want := Cancel+Operation(w.IntN(2)), map[ids.Offset]*Record{}, 0
	for _, s := range selected {
		j := w.jobs[s.Offset]
		records[s.Offset] = &j.Record
		switch {
		case j.pinned || j.dead:
		case op == Cancel:
			want, w.totals.Canceled = want+1, w.totals.Canceled+1
			delete(w.jobs, s.Offset)
		case j.expires == 0 && (!w.options.Ordered || j.attempts > 0):
			want, j.notBefore = want+1, s.Due
		}
	}
	if got, full := w.ledger.Operate(w.now, op, selected, records, MaxJobs); got != want || full {
		w.Fatalf("operation %d changed %d of %+v, want %d", op, got, selected, want)
	}
	w.store()
	w.list()
}

// delivered returns a job that has had a lease, or nil.
func (w *world) delivered() *expected {
	offsets := slices.DeleteFunc(slices.Sorted(maps.Keys(w.jobs)), func(o ids.Offset) bool { return w.jobs[o].attempts == 0 })
	if len(offsets) == 0 {
		return nil
	}
	return w.jobs[offsets[w.IntN(len(offsets))]]
}

func (w *world) report() {
	j := w.delivered()
	if j == nil {
		return
	}
	o := Outcome{Offset: j.Offset, Lease: j.lease + w.Uint64N(8)/7, Action: Action(w.IntN(int(Extend) + 1)), Duration: -1}
	_, err := w.ledger.Report(w.now, []Outcome{o})
	if valid := j.expires != 0 && o.Lease == j.lease && !j.pinned; valid != (err == nil) {
		w.Fatalf("%+v for %+v: %v", o, j, err)
	}
	switch w.store(); {
	case err != nil, o.Action == Check:
	case o.Action == Acknowledge:
		w.totals.Acknowledged++
		delete(w.jobs, j.Offset)
	case o.Action == Extend:
		j.expires = w.now + w.options.LockTimeout
	default:
		w.fail(j, w.now, o.Action == Reject)
	}
}

// transact begins or ends a transaction that acknowledges a job.
func (w *world) transact() {
	switch j := w.delivered(); {
	case j == nil:
	case !j.pinned:
		if j.pinned = w.ledger.Pin(j.Offset, j.lease, Leased) == nil; j.pinned != (j.expires != 0) {
			w.Fatalf("pinning %+v", j)
		}
	case w.IntN(3) == 0:
		j.pinned = false
		w.ledger.Unpin(j.Offset, false)
		w.expire()
	default:
		w.totals.Acknowledged++
		w.commit(j)
	}
}

// commit finishes a pinned job. The primary may store the job once more before it sees the marker.
func (w *world) commit(j *expected) {
	w.entries = append(w.entries, &internalv1.QueueEntry{Finished: []*internalv1.QueueLease{{Offset: uint64(j.Offset), Lease: j.lease}}, DeadLettered: j.dead})
	if w.IntN(2) == 0 {
		w.entries = append(w.entries, w.ledger.Changes(true))
	}
	w.ledger.Unpin(j.Offset, true)
	delete(w.jobs, j.Offset)
}

func (w *world) bury() {
	for _, d := range w.ledger.DeadJobs(600) {
		j := w.jobs[d.Offset]
		if j == nil || !j.dead || w.ledger.Pin(d.Offset, d.Lease, Dead) != nil {
			w.Fatalf("%+v is a dead letter, but the job is %+v", d, j)
		}
		w.totals.Dead++
		w.commit(j)
	}
	exact := !w.view && !(w.deletes && w.options.Folds) // deleted followers are counted when their turn comes
	if stats := w.ledger.Stats(w.now); exact && stats.Backlog != int64(len(w.jobs)) || len(w.jobs) > 0 && stats.First > slices.Min(slices.Collect(maps.Keys(w.jobs))) {
		w.Fatalf("the statistics are %+v, but %d jobs are unfinished", stats, len(w.jobs))
	}
}

func (w *world) drain() {
	w.crash()
	for rounds := 0; len(w.jobs) > 0; rounds++ {
		if rounds == 10_000 {
			w.Fatalf("%d jobs never finish", len(w.jobs))
		}
		w.wait()
		w.receive()
		w.report()
		w.bury()
	}
	w.crash()
	pos := w.ledger.Position()
	if got := (Position{Acknowledged: pos.Acknowledged, Failures: pos.Failures, Dead: pos.Dead, Discarded: pos.Discarded, Canceled: pos.Canceled}); got != w.totals || w.ledger.Stats(w.now).Backlog != 0 {
		w.Errorf("the totals are %+v, want %+v; %+v", got, w.totals, w.ledger.Stats(w.now))
	}
}

func TestDelayedJobsTakeNoPlaceInTheWindow(t *testing.T) {
	const jobs, month = 1_000_000, 30 * 24 * 3600e6
	l, r := New(), rand.New(rand.NewPCG(1, 1))
	l.Options.Delays = true
	for offset := range ids.Offset(jobs) {
		l.Index(1, []Record{{Offset: offset, Op: Insert, Arrival: 1, Due: 2 + r.Int64N(month)}}, 0, offset+1, MaxJobs)
	}
	if stats := l.Stats(1); l.Len() != 0 || l.Blocks() > jobs/blockOffsets || stats.Delayed != jobs {
		t.Errorf("the window has %d jobs beside %d blocks: %+v", l.Len(), l.Blocks(), stats)
	}
}

func TestOneKeyTakesNoPlaceFromOthers(t *testing.T) {
	const jobs, step = 1_000_000, 1000
	l := New()
	l.Options = Options{Ordered: true, Folds: true}
	records := make([]Record, step)
	for end := ids.Offset(step); end <= jobs; end += step {
		for i := range records {
			at := end - step + ids.Offset(i)
			records[i] = Record{Offset: at, Op: Insert, Arrival: 1, Key: 1 + uint64(at%3)}
		}
		l.Index(1, records, 0, end, 0)
		l.Admit(1, records, end)
		l.Fold()
	}
	if stats := l.Stats(1); l.Len() != 3 || l.Unstored() > step || stats.Backlog != jobs {
		t.Errorf("the window has %d jobs, and %d are unstored: %+v", l.Len(), l.Unstored(), stats)
	}
}

func TestAllJobsCanBeCanceledAtTheLimit(t *testing.T) {
	const jobs = 3 * MaxExcluded
	l := New()
	l.Index(1, nil, jobs, jobs, 0)
	cancel := func(step ids.Offset) (int, bool) {
		selected, records := []Selection{}, map[ids.Offset]*Record{}
		for o := ids.Offset(0); o < jobs; o += step {
			selected, records[o] = append(selected, Selection{Offset: o}), &Record{Offset: o, Op: Insert, Arrival: 1}
		}
		return l.Operate(1, Cancel, selected, records, 0)
	}
	if changed, full := cancel(2); changed != MaxExcluded || !full {
		t.Fatalf("canceled %d scattered jobs; full: %v", changed, full)
	}
	if _, full := cancel(1); full || l.Stats(1).Backlog != 0 || len(l.excluded) != 1 {
		t.Errorf("%d jobs and %d ranges remain; full: %v", l.Stats(1).Backlog, len(l.excluded), full)
	}
}
