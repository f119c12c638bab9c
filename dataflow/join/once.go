package join

import "github.com/millrace/millrace/dataflow/batch"

// probeOnce is probeAll for a join without state, in which a key has nothing but the tick's rows. It needs no joinWork.
func (j *Operator) probeOnce() error {
	left, right := &j.sides[0], &j.sides[1]
	for lo, n := 0, j.table.Len(); lo < n; lo += batch.ChunkRows {
		hi := min(lo+batch.ChunkRows, n)
		for slot := lo; slot < hi && j.pairing(); slot++ {
			if err := j.addPairs(&j.lists[0], left.slots.Rows(slot), right.slots.Rows(slot)); err != nil {
				return err
			}
		}
		if !left.watched && !right.watched {
			continue
		}
		// The matches of these keys' rows are counted when their pairs are emitted.
		if err := j.flushPairs(); err != nil {
			return err
		}
		for slot := lo; slot < hi; slot++ {
			for s := range j.sides {
				if side, other := &j.sides[s], &j.sides[1-s]; side.watched {
					if err := j.settleNow(side, side.slots.Rows(slot), other.weightOf(other.slots.Rows(slot))); err != nil {
						return err
					}
				}
			}
		}
		if err := j.flushLone(); err != nil {
			return err
		}
	}
	return j.flushPairs()
}
