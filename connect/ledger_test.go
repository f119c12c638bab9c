package connect

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestLedger confirms random changes in attempts that fail at random, and whose order sometimes changes. No change may be skipped without a confirmation.
func TestLedger(t *testing.T) {
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		order, stored := rng.Perm(1+rng.IntN(2000)), map[uint64]int{}
		reorders, restarts := seed%3 == 0, seed%2 == 0
		c := &Commit{Ledger: NewLedger(Checkpoint{}), Changes: func(yield func(*Change, error) bool) {
			for i := 0; i < len(order) && yield(&Change{Tick: 1, Number: uint64(order[i])}, nil); i++ {
			}
		}}
		attempt := func(faulty bool) bool {
			for change, err := range c.Pending() {
				if err != nil || faulty && rng.IntN(500) == 0 {
					return false
				}
				if !faulty || rng.IntN(2) == 0 {
					stored[change.Number]++
					c.Confirm(change.ID())
				}
			}
			return true
		}
		for range 4 {
			if attempt(true); restarts {
				c.Ledger = NewLedger(c.Ledger.Checkpoint())
			}
			if reorders {
				slices.Reverse(order)
			}
		}
		if !attempt(false) && (!reorders || !attempt(false)) {
			t.Fatalf("seed %d: the commit does not complete", seed)
		}
		if most := slices.Max(slices.Collect(maps.Values(stored))); len(stored) != len(order) || most > 1 && !reorders && !restarts {
			t.Fatalf("seed %d: %d of %d changes were stored, up to %d times", seed, len(stored), len(order), most)
		}
	}
}
