package catalog

import (
	"testing"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// TestSetNumbers: an identity column goes on with the number that it is given, and nodes can tell that what they have of the others is void.
func TestSetNumbers(t *testing.T) {
	a := &accessSteps{t: t, st: &internalv1.ClusterState{Version: 1, ClusterId: "c", PartitionCount: 1, NextObjectId: 1}}
	a.ok(0, &internalv1.Command{Op: &internalv1.Command_CreateTable{CreateTable: &internalv1.CreateTable{Log: &internalv1.StreamDef{
		Stream: &streamv1.Stream{Name: "t", PrimaryKey: []string{"id"}, Columns: []*millracev1.Column{{Name: "id", Type: "bigint"}}}, NextNumber: 1,
	}}}})
	log := a.st.Streams[0].Stream.Id
	take := func(count uint32, want int64) {
		t.Helper()
		res, err := a.do(0, &internalv1.Command{Op: &internalv1.Command_TakeNumbers{TakeNumbers: &internalv1.TakeNumbers{Log: log, Count: count}}})
		if err != nil || res.FirstNumber != want {
			t.Errorf("got %v, %v; want number %d", res, err, want)
		}
	}
	set := func(log uint64, next int64) *internalv1.Command {
		return &internalv1.Command{Op: &internalv1.Command_SetNumbers{SetNumbers: &internalv1.SetNumbers{Log: log, Next: next}}}
	}
	take(10, 1)
	take(1, 11)
	a.ok(0, set(log, 500))
	take(2, 500)
	a.ok(0, set(log, 5))
	take(1, 5)
	if n := a.st.Streams[0].NumbersSet; n != 2 {
		t.Errorf("set %d times", n)
	}
	a.refused("42P01", set(log+100, 1))
	a.refused("42P01", set(log, 0))
}
