package backups

import (
	"fmt"
	"slices"
	"testing"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

func TestPlanState(t *testing.T) {
	// View 11 reads view 10, which reads stream 1. View 20 reads stream 2, which reads the log of stream 3. View 30 is the table of stream 4.
	st := &internalv1.ClusterState{
		ClusterId: "c", Partitions: []*internalv1.PartitionConfig{{}},
		Streams: []*internalv1.StreamDef{{Stream: &streamv1.Stream{Id: 2, Log: 3}}},
		Views:   []*internalv1.ViewDef{{Id: 10, DependsOn: []uint64{1}}, {Id: 11, DependsOn: []uint64{10}}, {Id: 20, DependsOn: []uint64{2}}, {Id: 30, Table: 4}},
	}
	starts, floor, nextObject := map[uint64]uint64{1: 0, 3: 0, 4: 0}, uint64(100), uint64(40)
	checkpoint := &internalv1.StateCheckpoint{}
	for _, step := range []struct {
		name   string
		change func()
		want   string
	}{
		{"the first backup", func() {}, "ALL [10 11 20 30]"},
		{"retention up to the floor", func() { starts[1], floor = 100, 200 }, "UNCHANGED []"},
		{"retention beyond the floor", func() { starts[1] = 101 }, "REFRESHED [10 11]"},
		{"retention up to the new floor", func() { starts[1] = 200 }, "UNCHANGED []"},
		{"a view that the nodes do not know yet", func() { st.Views = append(st.Views, &internalv1.ViewDef{Id: 40, Table: 5}) }, "REFRESHED [10 11 40]"},
		{"the nodes know it", func() { nextObject = 41 }, "REFRESHED [10 11 40]"},
		{"a dropped view", func() { st.Views = slices.Delete(st.Views, 1, 2) }, "UNCHANGED []"},
		{"a log that is read through another stream", func() { starts[3] = 150 }, "REFRESHED [10 20 40]"},
		{"a restarted view", func() { st.Views[2].CreatedTick = 7 }, "ALL [10 20 30 40]"},
		{"no change", func() {}, "UNCHANGED []"},
		{"a forced recovery", func() { st.Partitions[0].ForcedEpoch = 9 }, "ALL [10 20 30 40]"},
	} {
		step.change()
		logs, taken := []*internalv1.ArchivedLog{{}}, &internalv1.HoldResponse{NewestTick: 1000, NextObject: nextObject}
		for stream, start := range starts {
			logs[0].Streams = append(logs[0].Streams, &internalv1.ArchivedStream{Stream: stream, Start: start})
			taken.Floors = append(taken.Floors, &internalv1.LogFloor{Stream: stream, Offset: floor})
		}
		plan := planState(st, logs, snapshotLayer(st, logs, []*internalv1.HoldResponse{taken}), checkpoint)
		if got := fmt.Sprint(plan.state, plan.views); got != "BACKUP_STATE_"+step.want {
			t.Fatalf("after %s: %s, want %s", step.name, got, step.want)
		}
		checkpoint = plan.checkpoint
	}
}
