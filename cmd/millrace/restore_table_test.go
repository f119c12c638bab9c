package main

import (
	"testing"

	"google.golang.org/protobuf/proto"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

func TestCopyOfTableDuringJob(t *testing.T) {
	table := &sql.Object{
		Columns: record.Schema{{Name: "id"}, {Name: "n"}}, Uniques: []sql.Unique{{Columns: []int{1}, Primary: true}},
		Stream: &streamv1.Stream{
			Id: 7, Columns: []*millracev1.Column{{Name: "id"}, {Name: "n"}},
			Checks: []*millracev1.Check{{Name: "old", Columns: []string{"id"}}, {Name: "of_n", Columns: []string{"n"}}, {Name: "new", Columns: []string{"id"}}},
		},
	}
	plan, err := proto.Marshal(&internalv1.JobPlan{Steps: []*internalv1.JobStep{{}, {Backfills: []*internalv1.Backfill{{Column: "n"}}}, {}}})
	if err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		job                   *internalv1.Job
		columns, checks, keys int
	}{
		"during the backfill": {&internalv1.Job{Object: 7, Plan: plan, Step: 1, Unvalidated: []string{"new"}}, 1, 1, 0},
		"after the backfill":  {&internalv1.Job{Object: 7, Plan: plan, Step: 2, Unvalidated: []string{"new"}}, 2, 2, 1},
		"of another table":    {&internalv1.Job{Object: 8, Plan: plan, Step: 1, Unvalidated: []string{"new"}}, 2, 3, 1},
	} {
		o, err := withoutUnfinishedChanges(table, []*internalv1.Job{tt.job})
		if err != nil || len(o.Columns) != tt.columns || len(o.Stream.Columns) != tt.columns || len(o.Stream.Checks) != tt.checks || len(o.Uniques) != tt.keys {
			t.Errorf("a job %s: %+v, %v", name, o, err)
		}
	}
}
