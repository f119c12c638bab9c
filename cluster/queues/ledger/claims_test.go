package ledger

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/testsize"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// round is the claims of one shard, which the others answer one at a time.
type round struct {
	ledger   *Ledger
	number   int64
	jobs     []Job
	verdicts []Verdict
	unasked  []int
}

// spread is a job of a key that is in several shards. Its offset is unique among all shards.
type spread struct {
	Record
	shard             int
	delivered, leased bool
}

// shards interleaves the rounds of three ledgers with deliveries and crashes.
type shards struct {
	*testing.T
	*rand.Rand
	skewed  bool // the clocks differ, so a new job may be earlier than the others
	ledgers [3]*Ledger
	entries [3][]*internalv1.QueueEntry
	rounds  []*round
	jobs    map[ids.Offset]*spread
	next    ids.Offset
}

func TestClaims(t *testing.T) {
	for seed := range uint64(testsize.Pick(200, 10_000)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := &shards{T: t, Rand: rand.New(rand.NewPCG(seed, 1)), skewed: seed%2 == 0, jobs: map[ids.Offset]*spread{}}
			for i := range w.ledgers {
				w.crash(i)
			}
			steps := []func(int){w.begin, w.answer, w.answer, w.answer, w.answer, w.receive, w.report, w.produce, w.crash}
			for range 600 {
				steps[w.IntN(len(steps))](w.IntN(3))
			}
			for n := 0; len(w.jobs) > 0; n++ {
				if n == 100_000 {
					t.Fatalf("%d jobs never finish", len(w.jobs))
				}
				steps[w.IntN(len(steps)-2)](w.IntN(3))
			}
		})
	}
}

func (w *shards) store(i int) { w.entries[i] = append(w.entries[i], w.ledgers[i].Changes(false)) }

func (w *shards) crash(i int) {
	if w.ledgers[i] != nil && w.IntN(5) > 0 {
		return
	}
	l := New()
	for _, e := range w.entries[i] {
		l.Replay(e)
	}
	l.Start()
	l.Options, w.ledgers[i] = Options{Ordered: true, LockTimeout: 1 << 40, MaxAttempts: 1000}, l
	l.SetWidening(true)
}

func (w *shards) produce(i int) {
	w.next++
	r := Record{Offset: w.next, Op: Insert, Key: 1 + w.Uint64N(8), Arrival: 3*int64(w.next) + int64(i)}
	if w.skewed {
		r.Arrival += 300 * int64(i)
	}
	w.jobs[r.Offset] = &spread{Record: r, shard: i}
	w.ledgers[i].Index(0, []Record{r}, 0, r.Offset+1, 0)
	w.ledgers[i].Admit(0, []Record{r}, r.Offset+1)
	w.store(i)
}

func (w *shards) begin(i int) {
	r := &round{ledger: w.ledgers[i], unasked: []int{(i + 1) % 3, (i + 2) % 3}}
	r.number, r.jobs = r.ledger.Claims(1 + w.IntN(4))
	r.verdicts, w.rounds = slices.Repeat([]Verdict{Granted}, len(r.jobs)), append(w.rounds, r)
}

// answer asks one more shard in some round, or ends that round.
func (w *shards) answer(int) {
	if len(w.rounds) == 0 {
		return
	}
	at := w.IntN(len(w.rounds))
	r := w.rounds[at]
	for k, j := range r.jobs {
		if len(r.unasked) == 0 {
			r.ledger.Decide(r.number, j.Offset, r.verdicts[k])
		} else if !w.ledgers[r.unasked[0]].Yield(j.Key, func(own *Job) bool { return own.Since < j.Since }) {
			r.verdicts[k] = Blocked
		}
	}
	if len(r.unasked) == 0 {
		w.rounds = slices.Delete(w.rounds, at, at+1)
	} else {
		r.unasked = r.unasked[1:]
	}
}

func (w *shards) receive(i int) {
	w.ledgers[i].Advance(0)
	for _, d := range w.ledgers[i].Acquire(0, &Demand{Lease: 1, Jobs: 2, Bytes: 1}, Never, nil) {
		j := w.jobs[d.Offset]
		for _, other := range w.jobs {
			if other != j && other.Key == j.Key && (other.delivered || !w.skewed && other.Arrival < j.Arrival) {
				w.Fatalf("delivered %+v before %+v has finished", j, other)
			}
		}
		j.delivered, j.leased = true, true
	}
	w.store(i)
}

func (w *shards) report(i int) {
	for _, offset := range slices.Sorted(maps.Keys(w.jobs)) {
		j := w.jobs[offset]
		if j.shard != i || !j.leased || w.IntN(2) == 0 {
			continue
		}
		o := Outcome{Offset: offset, Lease: 1, Action: Release}
		if j.leased = false; w.IntN(3) > 0 {
			o.Action = Acknowledge
			delete(w.jobs, offset)
		}
		if _, err := w.ledgers[i].Report(0, []Outcome{o}); err != nil {
			w.Fatal(err)
		}
	}
	w.store(i)
}
