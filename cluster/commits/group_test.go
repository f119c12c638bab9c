package commits

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// modelPartitions is a groupProtocol that checks conditions as primaries do. The value of a row is the number of its transaction.
type modelPartitions struct {
	newest atomic.Uint64

	mu        sync.Mutex
	rng       *rand.Rand
	faults    int // percent of the groups that fail, and again of those whose response is lost
	rows      map[ids.Tick][]Row
	changed   map[string]ids.Tick
	committed map[byte][]ids.Tick // by transaction
	lost      []string            // rows that were overwritten without having been read
	groups    int
}

// newModel returns Groups over a model. A transaction that commits alone passes its number as Write.Since.
func newModel(t *testing.T, seed uint64, faults int) (*Groups, *modelPartitions) {
	p := &modelPartitions{
		rng: rand.New(rand.NewPCG(seed, 1)), faults: faults, rows: map[ids.Tick][]Row{}, changed: map[string]ids.Tick{}, committed: map[byte][]ids.Tick{},
	}
	p.newest.Store(1)
	srv := New(Deps{Newest: p.tick})
	t.Cleanup(srv.tasks.Wait)
	t.Cleanup(srv.stop)
	return newGroups(srv, p), p
}

func (p *modelPartitions) tick() ids.Tick { return ids.Tick(p.newest.Load()) }

func (p *modelPartitions) intN(n int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rng.IntN(n)
}

const modelRound = 3 * time.Millisecond

func (p *modelPartitions) Commit(_ context.Context, _ ids.Tick, writes []Write, _ ...Claim) (Result, error) {
	time.Sleep(modelRound)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.apply(p.rows[writes[0].Since])
}

func (p *modelPartitions) Append(ctx context.Context, _ *streamv1.Stream, w Write, seen ids.Tick) (ids.Tick, error) {
	res, err := p.Commit(ctx, seen, []Write{w})
	return res.Tick, err
}

func (p *modelPartitions) tryGroup(_ context.Context, _ ids.Tick, rows []Row, seal func() bool) (Result, error) {
	if time.Sleep(modelRound); p.intN(100) < p.faults || !seal() {
		return Result{}, errMoved
	}
	time.Sleep(modelRound)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.groups++
	res, err := p.apply(rows)
	if p.rng.IntN(100) < p.faults {
		return Result{}, fault.New(fault.Unavailable, "lost").WithReason("OUTCOME_UNKNOWN")
	}
	return res, err
}

func (p *modelPartitions) apply(rows []Row) (Result, error) {
	if slices.ContainsFunc(rows, func(r Row) bool { return p.changed[string(r.Key)] > r.Since }) {
		return Result{}, fault.New(fault.Conflict, "changed").WithReason(ReasonConflict)
	}
	tick := ids.Tick(p.newest.Add(1))
	for _, r := range rows {
		n := r.Value[0]
		if read := p.rows[ids.Tick(n)][0].Since; p.changed[string(r.Key)] > read {
			p.lost = append(p.lost, string(r.Key))
		}
		p.changed[string(r.Key)], p.committed[n] = tick, append(p.committed[n], tick)
	}
	return Result{Tick: tick}, nil
}

// modelTransaction is transaction n, which has read some rows at a tick.
type modelTransaction struct {
	n      byte
	since  ids.Tick
	keys   []byte
	single bool
}

func (p *modelPartitions) commit(ctx context.Context, gs *Groups, pace *Pace, x modelTransaction) (out outcome) {
	var rows []Row
	for _, k := range x.keys {
		rows = append(rows, Row{&streamv1.Stream{Id: 1}, x.since, []byte{k}, []byte{x.n}})
	}
	p.mu.Lock()
	p.rows[ids.Tick(x.n)] = rows
	p.mu.Unlock()
	w := Write{Since: ids.Tick(x.n)}
	if x.single {
		w.Batches = []Batch{{}}
	}
	out.tick, out.err = gs.Commit(ctx, pace, x.since, rows, []Write{w})
	return out
}

// conflicts reports whether one of a transaction's rows has changed since it was read.
func (p *modelPartitions) conflicts(x modelTransaction) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(x.keys, func(k byte) bool { return p.changed[string([]byte{k})] > x.since })
}

// checkIdle checks that finished transactions have left nothing behind that could delay later ones.
func checkIdle(t *testing.T, gs *Groups) {
	t.Helper()
	time.Sleep(groupPatience)
	synctest.Wait()
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if hold := gs.srv.holdOutcomes.Load(); gs.busy != 0 || len(gs.waiting) > 0 || gs.gathering.expected != 0 || len(gs.known.writing) > 0 || hold != 0 {
		t.Errorf("%d busy, %d waiting and %d expected members remain; %d rows are being written; outcomes are held for %v",
			gs.busy, len(gs.waiting), gs.gathering.expected, len(gs.known.writing), time.Duration(hold))
	}
}

// Each transaction must get the outcome that it really had, whatever happens to the other members of its group.
func TestGroupsAgainstModel(t *testing.T) {
	groups := 0
	for seed := range uint64(40) {
		synctest.Test(t, func(t *testing.T) {
			gs, p := newModel(t, seed, int(seed%4)*5)
			results := make([]outcome, 250)
			var all sync.WaitGroup
			const sessions = 25
			for first := range sessions {
				all.Go(func() {
					var pace Pace
					for n := first; n < len(results); n += sessions {
						x := modelTransaction{byte(n), p.tick(), []byte{byte(p.intN(100)), byte(100 + p.intN(100))}, p.intN(4) == 0}
						switch p.intN(10) {
						case 0: // a writer on another node
							p.mu.Lock()
							p.changed[string([]byte{byte(p.rng.IntN(200))})] = ids.Tick(p.newest.Add(1))
							p.mu.Unlock()
						case 1:
							gs.Excuse(&pace)
						}
						time.Sleep(time.Duration(p.intN(5000)) * time.Microsecond)
						ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+p.intN(100))*time.Millisecond)
						results[n] = p.commit(ctx, gs, &pace, x)
						if cancel(); IsConflict(results[n].err) && !p.conflicts(x) {
							t.Errorf("seed %d: transaction %d was refused without a conflict", seed, n)
						}
					}
				})
			}
			all.Wait()
			gs.srv.tasks.Wait()
			for n, r := range results {
				ticks := p.committed[byte(n)]
				switch {
				case r.err == nil && slices.Equal(ticks, []ids.Tick{r.tick, r.tick}):
				case r.err != nil && len(ticks) == 0:
				case fault.HasReason(r.err, "OUTCOME_UNKNOWN") && len(ticks) == 2:
				default:
					t.Errorf("seed %d: transaction %d returned %v, but its rows committed at %v", seed, n, r, ticks)
				}
			}
			if groups += p.groups; len(p.lost) > 0 {
				t.Errorf("seed %d: lost updates of %q", seed, p.lost)
			}
			checkIdle(t, gs)
		})
	}
	if groups < 400 {
		t.Errorf("only %d groups were formed", groups)
	}
}

// Two transactions never wait for each other. Further ones share a commit, except for one that conflicts with a member.
func TestGroupsWaitOnlyWhenBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gs, p := newModel(t, 0, 0)
		began, took, results := time.Now(), make([]time.Duration, 6), make([]outcome, 6)
		var all sync.WaitGroup
		for n, key := range []byte{0, 1, 2, 3, 4, 0} {
			all.Go(func() {
				results[n] = p.commit(t.Context(), gs, new(Pace), modelTransaction{n: byte(n), since: 1, keys: []byte{key, 100 + byte(n)}})
				took[n] = time.Since(began)
			})
			synctest.Wait()
		}
		all.Wait()
		if took[0] != modelRound || took[1] != modelRound {
			t.Errorf("the first transactions took %v", took[:2])
		}
		if p.groups != 1 || results[2].err != nil || results[3] != results[2] || results[4] != results[2] || !IsConflict(results[5].err) {
			t.Errorf("%d groups, with the outcomes %v", p.groups, results)
		}
	})
}

// Single batches neither wait for other transactions nor make them wait, but they join a group that is being formed.
func TestSingleBatchesOnlyJoinGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gs, p := newModel(t, 0, 0)
		singles := []bool{true, true, false, false, true, false, true}
		began, took, results := time.Now(), make([]time.Duration, len(singles)), make([]outcome, len(singles))
		var all sync.WaitGroup
		for n, single := range singles {
			all.Go(func() {
				results[n] = p.commit(t.Context(), gs, new(Pace), modelTransaction{byte(n), 1, []byte{byte(n)}, single})
				took[n] = time.Since(began)
			})
			synctest.Wait()
		}
		all.Wait()
		if slices.Max(took[:5]) != modelRound || p.groups != 1 || results[5].err != nil || results[6] != results[5] {
			t.Errorf("%d groups, with the outcomes %v after %v", p.groups, results, took)
		}
	})
}

// A failed commit only suggests that another node has changed one of its rows, so it must not refuse later transactions.
func TestKnownRowsRefuseOnlyCertainConflicts(t *testing.T) {
	for _, c := range []struct {
		change rowChange
		table  uint64
		want   bool
	}{{rowChange{6, true}, 1, true}, {rowChange{5, true}, 1, false}, {rowChange{6, false}, 1, false}, {rowChange{6, true}, 2, false}} {
		var known knownRows
		written := keysOf([]Row{{Table: &streamv1.Stream{Id: 1}, Key: []byte("k")}})
		known.begin(written)
		known.end(written, c.change)
		rows := []Row{{Table: &streamv1.Stream{Id: c.table}, Since: 5, Key: []byte("k")}}
		if got := known.refuses(&member{rows: rows, keys: keysOf(rows)}); got != c.want {
			t.Errorf("after %+v in table 1, a change of table %d is refused: %v", c.change, c.table, got)
		}
	}
}

func TestGroupsKeepSchemasAndOldSnapshotsApart(t *testing.T) {
	var members []*member
	for i, r := range []Row{{Since: 2 * maxSinceSpread}, {Since: 2*maxSinceSpread - 1}, {Since: 1}, {Since: 2 * maxSinceSpread, Table: &streamv1.Stream{Schema: 1}}} {
		if r.Key = []byte{byte(i)}; r.Table == nil {
			r.Table = &streamv1.Stream{}
		}
		members = append(members, &member{rows: []Row{r}, keys: keysOf([]Row{r}), seen: ids.Tick(10 - i)})
	}
	plans := planGroups(members, maxMembers, &knownRows{})
	rows, seen := plans[0].merge()
	if len(plans) != 3 || len(rows) != 2 || rows[0].Since != 2*maxSinceSpread-1 || seen != 10 {
		t.Errorf("%d groups; the first has the rows %v, and has seen %d", len(plans), rows, seen)
	}
}

// A group would drop whatever a transaction writes besides its rows.
func TestCanGroupOnlyRows(t *testing.T) {
	rows := []Row{{Since: 1}, {Since: 1}}
	one := Batch{Batch: &millracev1.Batch{Count: 1}}
	if !CanGroup(rows, []Write{{Batches: []Batch{one}}, {Batches: []Batch{one}}}) || CanGroup(rows, []Write{{Batches: []Batch{one}}, {Batches: []Batch{one, one}}}) {
		t.Error("CanGroup does not compare the rows with the records")
	}
}
