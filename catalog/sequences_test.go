package catalog

import (
	"math"
	"testing"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// TestSequences: a sequence gives out each number once, ends or begins again at its limits, and is known by its new name where DEFAULT takes its numbers.
func TestSequences(t *testing.T) {
	a := &accessSteps{t: t, st: &internalv1.ClusterState{Version: 1, ClusterId: "c", PartitionCount: 1, NextObjectId: 1}}
	create := func(d *internalv1.SequenceDef) uint64 {
		a.ok(0, &internalv1.Command{Op: &internalv1.Command_CreateSequence{CreateSequence: &internalv1.CreateSequence{Def: d}}})
		return a.st.Sequences[len(a.st.Sequences)-1].Id
	}
	take := func(of uint64, count uint32, first int64, got uint32) {
		t.Helper()
		res, err := a.do(0, &internalv1.Command{Op: &internalv1.Command_TakeNumbers{TakeNumbers: &internalv1.TakeNumbers{Log: of, Count: count}}})
		if err != nil || res.FirstNumber != first || res.Numbers != got {
			t.Errorf("got %v, %v; want %d numbers from %d on", res, err, got, first)
		}
	}
	takes := func(of uint64) *internalv1.Command {
		return &internalv1.Command{Op: &internalv1.Command_TakeNumbers{TakeNumbers: &internalv1.TakeNumbers{Log: of, Count: 1}}}
	}
	up := create(&internalv1.SequenceDef{Name: "up", Start: 1, Increment: 2, Min: 1, Max: 10})
	take(up, 2, 1, 2)
	take(up, 32, 5, 3) // 5, 7, 9
	a.refused("2200H", takes(up))
	down := create(&internalv1.SequenceDef{Name: "down", Start: -1, Increment: -2, Min: -5, Max: 0, Cycle: true})
	take(down, 32, -1, 3)
	take(down, 1, 0, 1)
	whole := create(&internalv1.SequenceDef{Name: "whole", Start: math.MinInt64, Increment: math.MaxInt64, Min: math.MinInt64, Max: math.MaxInt64})
	take(whole, 32, math.MinInt64, 3)
	a.refused("2200H", takes(whole))

	set := func(n int64, taken bool) *internalv1.Command {
		return &internalv1.Command{Op: &internalv1.Command_SetNumbers{SetNumbers: &internalv1.SetNumbers{Log: up, Next: n, Taken: taken}}}
	}
	a.ok(0, set(3, true))
	take(up, 1, 5, 1)
	a.refused("22003", set(11, false))
	a.ok(0, set(9, true))
	a.refused("2200H", takes(up))

	a.ok(0, &internalv1.Command{Op: &internalv1.Command_CreateTable{CreateTable: &internalv1.CreateTable{Log: &internalv1.StreamDef{
		Stream: &streamv1.Stream{Name: "t", PrimaryKey: []string{"id"}, Columns: []*millracev1.Column{{Name: "id", Type: "bigint", Default: NextvalOf("", "up")}}},
	}, Sequences: []*internalv1.SequenceDef{{Name: "down", Start: 1, Increment: 1, Min: 1, Max: 9, OwnedColumn: "id"}}}}})
	if own := a.st.Sequences[3]; own.Name != "down1" || own.OwnedBy != a.st.Streams[0].Stream.Id {
		t.Errorf("the column's own sequence is %v", own)
	}
	a.ok(0, &internalv1.Command{Op: &internalv1.Command_RenameObject{RenameObject: &internalv1.RenameObject{Name: "up", To: "Up"}}})
	drop := func(cascade bool) *internalv1.Command {
		return &internalv1.Command{Op: &internalv1.Command_DropSequences{DropSequences: &internalv1.DropSequences{Names: []string{"Up"}, Cascade: cascade}}}
	}
	if d := a.st.Streams[0].Stream.Columns[0].Default; d != `nextval('"Up"'::regclass)` {
		t.Errorf("default is %s", d)
	}
	a.refused("2BP01", drop(false))
	a.ok(0, drop(true))
	a.ok(0, &internalv1.Command{Op: &internalv1.Command_DropObjects{DropObjects: &internalv1.DropObjects{Names: []string{"t"}}}})
	if len(a.st.Sequences) != 2 {
		t.Errorf("left are %v", a.st.Sequences)
	}
}
