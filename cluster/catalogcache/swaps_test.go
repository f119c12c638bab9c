package catalogcache

import (
	"testing"
	"time"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// The table's first rows are still read, its second have been dropped, and it has been renamed since.
func TestFormerRowsLeadToTheTable(t *testing.T) {
	columns := []*millracev1.Column{{Name: "id", Type: "bigint"}}
	c, err := New(&internalv1.ClusterState{
		PartitionCount: 1,
		Streams:        []*internalv1.StreamDef{{Stream: &streamv1.Stream{Id: 1, Name: "new", Format: "json", Columns: columns, PrimaryKey: []string{"id"}}}},
		Views: []*internalv1.ViewDef{
			{Id: 2, Name: "old", Table: 1, Columns: columns, ReplacedBy: 3},
			{Id: 4, Name: "new", Table: 1, Columns: columns},
		},
	}, nil, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	if got := c.SinkReads(&internalv1.SinkDef{Reads: 2}); got == nil || got.ID != 4 {
		t.Errorf("a sink reads %+v", got)
	}
	if got := c.NameOf(2); got != "new" {
		t.Errorf("the rows have the name %q", got)
	}
}
