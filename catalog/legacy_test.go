package catalog

import (
	"testing"

	"google.golang.org/protobuf/proto"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

func TestUpgradeJob(t *testing.T) {
	c := newJobCluster(t)
	c.st = proto.CloneOf(c.st)
	c.st.Version, c.st.MigratedBelow = release05, 7
	table, rows := c.st.Streams[0], c.st.Views[0]
	table.Stream.LenientIngest, table.JsonbColumns, table.UncorrectedColumns = true, []uint32{1}, []uint32{1}
	table.Stream.Checks, rows.CreatedTick = []*millracev1.Check{{Name: "positive"}}, 50
	rows.Calls = []*internalv1.FunctionDef{{NoBigint: true}}

	c.must(&internalv1.Command{Op: &internalv1.Command_RaiseVersion{RaiseVersion: &internalv1.RaiseVersion{}}})
	if s := c.st.Streams[0]; c.st.MigratedBelow != 0 || s.Stream.LenientIngest || s.JsonbColumns != nil || s.UncorrectedColumns != nil || c.st.Views[0].Calls[0].NoBigint {
		t.Errorf("a flag of 0.5.0 is left in %v", c.st)
	}
	job := c.st.Jobs[0]
	if !IsUnmigrated(c.st, c.st.Streams[0]) || !PredatesUpgrade(rows, job.Upgrade) {
		t.Fatalf("the job %v does not cover the existing objects", job)
	}
	for want, def := range map[bool][]*internalv1.ViewDef{
		true:  {{Id: 900, Inheritance: &internalv1.ViewInheritance{Ancestor: rows.Id, ContinuedTick: new(uint64(50))}}},
		false: {{Id: 900}, {Id: 900, Inheritance: &internalv1.ViewInheritance{Ancestor: rows.Id, ContinuedTick: new(uint64(51))}}},
	} {
		for _, def := range def {
			if PredatesUpgrade(def, job.Upgrade) != want {
				t.Errorf("%v predates the upgrade: %t", def, !want)
			}
		}
	}

	record := c.update(job.Id, internalv1.UpdateJob_ACTION_RECORD)
	for range MaxFindings + 1 {
		record.GetUpdateJob().Findings = append(record.GetUpdateJob().Findings, &internalv1.UpgradeFinding{Object: rows.Id})
	}
	c.must(record)
	record = c.update(job.Id, internalv1.UpdateJob_ACTION_RECORD)
	record.GetUpdateJob().MigratedTable = table.Stream.Id
	c.must(record)
	if n := len(c.st.Jobs[0].Upgrade.Findings); n != MaxFindings || IsUnmigrated(c.st, c.st.Streams[0]) {
		t.Errorf("the job has %d findings, and the table is %v", n, c.st.Streams[0])
	}
	c.expectState(job.Id, jobRunning)
	c.must(c.update(job.Id, internalv1.UpdateJob_ACTION_ADVANCE))
	c.expectState(job.Id, jobSucceeded)
}
