package source

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/views/graph"
)

// The counter of dead letters skips what is reported, so only records whose validity cannot depend on the reader may be.
func TestReportsValidRanges(t *testing.T) {
	stream, table := &streamv1.Stream{}, &streamv1.Stream{PrimaryKey: []string{"id"}}
	plain := logformat.Batch{BaseOffset: 10, Visible: 10, Count: 3}
	committed := logformat.Batch{BaseOffset: 10, Visible: 20, Count: 3, Transactional: true}
	for i, c := range []struct {
		def   *streamv1.Stream
		batch logformat.Batch
		rows  int
		want  string
	}{
		{stream, plain, 3, "10-13 "},
		{stream, committed, 3, ""},
		{table, plain, 3, "10-13 "},
		{table, plain, 2, ""},
		{table, committed, 3, "10-13 20-21 "},
		{table, committed, 2, ""},
	} {
		got := ""
		d := &decodedBatches{valid: func(_ ids.PartitionID, _ ids.StreamID, from, to ids.Offset) { got += fmt.Sprintf("%d-%d ", from, to) }}
		if d.noteDecoded(0, &graph.Log{ID: 1, Stream: c.def, Table: c.def == table}, &c.batch, c.rows); got != c.want {
			t.Errorf("case %d reports %q, want %q", i, got, c.want)
		}
	}
}
