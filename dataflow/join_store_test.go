package dataflow

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
)

// TestJoinExtends compares what joins store of rows that are only added with what they would store if they read each group first.
func TestJoinExtends(t *testing.T) {
	extended := 0
	randomSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := newJoinWorld(t, rng)
		for w.join.Kind != plan.JoinInner || !w.join.LeftAppendOnly && !w.join.RightAppendOnly {
			w = newJoinWorld(t, rng)
		}
		var frags [2]*Fragment
		var states [2]MemState
		limit := 1 + rng.IntN(300)
		for i := range frags {
			frags[i] = mustNew(t, []plan.Op{scanOp(w.schema), scanOp(w.schema), w.op}, Env{State: &states[i]})
			j := frags[i].ops[2].(*join)
			j.limit = limit
			for s := range j.sides {
				if j.sides[s].grows {
					extended++
				}
				j.sides[s].grows = j.sides[s].grows && i == 0
			}
		}
		for i, tick := range w.ticks {
			var stored [2]string
			for n, f := range frags {
				for s := range 2 {
					mustPush(t, f, s, deltaOf(w.schema, tick.rows[s]))
				}
				if _, err := f.EndTick(ids.Tick(i+1), Marks{Watermark: tick.horizon, Horizon: tick.horizon}); err != nil {
					t.Fatal(err)
				}
				err := states[n].Scan(nil, nil, func(key, value []byte) (bool, error) {
					stored[n] += fmt.Sprintf("%x: %x\n", key, value)
					return true, nil
				})
				if err != nil {
					t.Fatal(err)
				}
			}
			if stored[0] != stored[1] {
				t.Fatalf("%s\nafter tick %d there is\n%s\nwant:\n%s", w.describe(), i, stored[0], stored[1])
			}
		}
	})
	if *seedFlag == 0 && extended == 0 {
		t.Error("no side of a join was only added to")
	}
}

// TestSetLength writes lengths of one byte and more in the place of two.
func TestSetLength(t *testing.T) {
	for _, n := range []int{0, 1, 127, 128, 1<<14 - 1, 1 << 14, 1 << 21} {
		v := bytes.Repeat([]byte{7, 9}, n)[:n]
		want := append(binary.AppendUvarint([]byte("ab"), uint64(n)), v...)
		if got := setLength(append([]byte{'a', 'b', 0, 0}, v...), 2); !bytes.Equal(got, want) {
			t.Errorf("%d bytes have another length, or are others", n)
		}
	}
}
