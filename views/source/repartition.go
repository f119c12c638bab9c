package source

import (
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/views/shuffle"
)

// repartition fills a step with rows of a view whose width is not a multiple of the reader's. Each row goes where the input would have it at the
// reader's width. The rows are divided before the source's operators run, because those may drop or aggregate the columns that decide.
//
// The last columns of d are those of route.placed; see pick.
func (s *Source) repartition(st *shuffle.Step, d *record.Delta) error {
	read := len(s.plan.Columns)
	by := make([]int, len(d.Cols)-read)
	for i := range by {
		by[i] = read + i
	}
	rows := make([][]int32, s.view.Partitions)
	var key []byte
	for i := range d.N {
		key = record.AppendPartitionKey(key[:0], d, by, i)
		t := ring.Partition(key, s.view.Partitions)
		rows[t] = append(rows[t], int32(i))
	}
	d = &record.Delta{N: d.N, Weights: d.Weights, Cols: d.Cols[:read]}
	for t := range rows {
		// The reader that gets the counts needs the errors of all rows.
		if len(rows[t]) == 0 || !s.want[t] && !s.want[s.to] {
			continue
		}
		out := d.Gathered(rows[t])
		if s.workspace.frag != nil {
			if err := s.workspace.push(out); err != nil {
				return err
			}
			result, err := s.endTick(st.Tick)
			if err != nil {
				return err
			}
			out = result.Clone()
		}
		if out.N > 0 && s.want[t] {
			st.Parts = append(st.Parts, shuffle.NewPart(ids.Slot(t), out))
		}
	}
	if s.workspace.frag != nil {
		st.Counts = s.workspace.frag.TakeCounts()
	}
	return nil
}
