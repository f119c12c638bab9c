package commits

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/internal/ids"
)

// TestDecisions runs coordinators that follow each other over a journal: they are asked by who commits, early and late, and by partitions that have waited;
// answers get lost, writes are refused, aborts forgotten. Nobody may ever hear two ends of one transaction.
func TestDecisions(t *testing.T) {
	for seed := range uint64(300) {
		if err := runDecisions(seed); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

func runDecisions(seed uint64) error {
	rng := rand.New(rand.NewPCG(seed, 1))
	journal := map[uint64]*Decision{}
	told := map[uint64]ids.Tick{} // what anybody has heard
	begun := map[uint64]ids.Tick{}
	now := ids.Tick(1)
	d := NewDecisions()
	for range 2000 {
		now += ids.Tick(rng.IntN(int(longest / 20)))
		id := uint64(rng.IntN(12))
		if begun[id] == 0 {
			begun[id] = now
		}
		switch x := rng.IntN(10); {
		case x == 0: // another coordinator
			d = NewDecisions()
			for id, e := range journal {
				d.Load(id, e)
			}
		case x == 1:
			for _, id := range d.Old(now) {
				d.Load(id, nil)
				delete(journal, id)
			}
		default:
			want := &Decision{}
			if x < 6 {
				want.Tick = 7 + id
			}
			out, write, busy := d.Decide(id, want, begun[id], now)
			if busy {
				return fmt.Errorf("transaction %d is being decided by nobody", id)
			}
			if write && rng.IntN(4) == 0 {
				d.Refused(id)
				continue
			}
			if write {
				journal[id] = out
				d.Load(id, out)
			}
			if rng.IntN(4) == 0 {
				continue // the answer is lost
			}
			if before, ok := told[id]; ok && before != ids.Tick(out.Tick) {
				return fmt.Errorf("transaction %d ends at tick %d, and at %d", id, before, out.Tick)
			}
			told[id] = ids.Tick(out.Tick)
		}
	}
	return nil
}

// A deposed primary asks about a commit that all current primaries know, and then the committing node repeats its request.
func TestForgottenCommitIsNotAborted(t *testing.T) {
	d := NewDecisions()
	d.Load(1, &Decision{Tick: 100})
	d.Load(1, nil)
	if out, write, _ := d.Decide(1, &Decision{}, 0, 110); write {
		d.Load(1, out)
	}
	if out, _, _ := d.Decide(1, &Decision{Tick: 100}, 90, 120); out.Tick != 100 {
		t.Errorf("the committing node is told %v", out)
	}
}

func TestAbortAfterManyCommitsIsDoubtful(t *testing.T) {
	d := NewDecisions()
	const commits = 3 * maxForgotten
	for id := uint64(1); id <= commits; id++ {
		d.Load(id, &Decision{Tick: id})
		d.Load(id, nil)
	}
	for id := uint64(1); id <= commits; id++ {
		if out, _, _ := d.Decide(id, &Decision{}, 0, commits); (out.Tick == 0) != d.MayHaveCommitted(ids.Tick(id)) {
			t.Fatalf("transaction %d: the answer is %v, and MayHaveCommitted is %v", id, out, d.MayHaveCommitted(ids.Tick(id)))
		}
	}
}
