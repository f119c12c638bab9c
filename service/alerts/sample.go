package alerts

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/notify"
)

// recordSample chooses a few rows of a TRACE, equally many of each relation. It takes the first ones, which are the newest of a stream.
type recordSample struct {
	size     int
	rows     []notify.Record // at most tracedRows
	warnings []string
}

// add copies rows with the columns relation, partition, offset and record.
func (s *recordSample) add(d *record.Delta) {
	for i := 0; i < d.N && len(s.rows) < tracedRows; i++ {
		number := func(column int) *int64 {
			if d.Cols[column].Null(i) {
				return nil
			}
			return new(d.Cols[column].Ints[i])
		}
		r := notify.Record{Relation: string(d.Cols[0].At(i)), Partition: number(1), Offset: number(2)}
		r.SetRecord(record.AppendJSON(nil, &d.Cols[3], i))
		s.rows = append(s.rows, r)
	}
}

func (s *recordSample) warn(text string) {
	if len(s.warnings) < maxWarnings {
		s.warnings = append(s.warnings, text)
	}
}

// attachment returns the chosen records in the order of their logs.
func (s *recordSample) attachment() *notify.Attachment {
	chosen := interleave(s.rows)
	out := &notify.Attachment{Records: append([]notify.Record{}, chosen[:min(len(chosen), s.size)]...), Warnings: s.warnings}
	slices.SortStableFunc(out.Records, inLogOrder)
	switch {
	case len(s.rows) == tracedRows:
		out.Warnings = append(out.Warnings, fmt.Sprintf("%d of at least %d records are attached", s.size, tracedRows))
	case len(s.rows) > s.size:
		out.Warnings = append(out.Warnings, fmt.Sprintf("%d of %d records are attached", s.size, len(s.rows)))
	case len(s.rows) == 0:
		out.Warnings = append(out.Warnings, "the trace found no records")
	}
	return out
}

// interleave returns the first record of each relation, then the second of each, and so on.
func interleave(records []notify.Record) []notify.Record {
	var rounds [][]notify.Record
	seen := map[string]int{}
	for _, r := range records {
		key := r.Relation
		if seen[key] == len(rounds) {
			rounds = append(rounds, nil)
		}
		rounds[seen[key]] = append(rounds[seen[key]], r)
		seen[key]++
	}
	return slices.Concat(rounds...)
}

func inLogOrder(a, b notify.Record) int {
	return cmp.Or(cmp.Compare(a.Relation, b.Relation), cmp.Compare(orZero(a.Partition), orZero(b.Partition)), cmp.Compare(orZero(a.Offset), orZero(b.Offset)))
}

func orZero(n *int64) int64 {
	if n == nil {
		return 0
	}
	return *n
}
