package project

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

func TestViewsThatAnEarlierReleaseApplied(t *testing.T) {
	st := &internalv1.ClusterState{FinishedJobs: []*internalv1.Job{
		{Kind: internalv1.Job_KIND_APPLY_PROJECT, StartedUs: 10, FinishedUs: 20}, {Kind: internalv1.Job_KIND_REPLACE_VIEW, StartedUs: 25, FinishedUs: 35},
	}}
	x := &comparison{current: &inventory{Snapshot: &catalogcache.Snapshot{State: st, Views: map[ids.StreamID]*internalv1.ViewDef{1: {CreatedTick: 15}, 2: {CreatedTick: 30}}}}}
	isOwn := func(id uint64) bool {
		return x.foreignness(object{kind: syntax.ObjectView, name: "v", id: id}) == ""
	}
	if !isOwn(1) || isOwn(2) {
		t.Errorf("a view of an apply is the project's: %v; a later one: %v", isOwn(1), isOwn(2))
	}
	if st.ProjectObjects = map[string]uint64{":other": 1}; isOwn(1) {
		t.Error("the times of jobs count although the cluster has records")
	}
}
