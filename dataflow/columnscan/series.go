package columnscan

import (
	"cmp"
	"io"
	"slices"

	"github.com/prometheus/prometheus/model/value"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/columnar"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/record/series"
)

// A part of a series file has at least minReplayRows rows, and rowsPerEntry for each entry: every part decodes the chunks again.
const minReplayRows, rowsPerEntry = 64 << 10, 4

// seriesRows has a row for each entry of a series file, which supplies all columns but the time and the value. They become dictionaries.
type seriesRows struct {
	of     Range
	rows   *record.Delta
	replay series.Replay
}

// LoadSeries takes the place of Load for an open file without rows. If it is a series file, LoadSeries loads the first part of a range, and returns its
// end. It returns `from` if the batches have to be decoded instead, or if that is cheaper.
func (s *Scanner) LoadSeries(file io.ReaderAt, size int64, from, to ids.Offset) (ids.Offset, error) {
	hidden := func(f record.Field) bool { return slices.Contains(hiddenColumns, f.Name) }
	if !sample.IsStream(s.Stream) || slices.ContainsFunc(s.schema, hidden) {
		return from, nil
	}
	f, err := series.Open(file, size, nil)
	if f == nil || !f.Uniform {
		return from, err
	}
	if s.series == nil || s.series.of != s.current {
		if int(to-from) < f.Entries()/2 {
			return from, nil
		}
		if s.series, err = s.decodeEntries(f); s.series == nil {
			return from, err
		}
	}
	if err := s.series.replay.Load(f, from, to); err != nil {
		return from, err
	}
	n := len(s.series.replay.Samples)
	s.file.Rows, s.file.BytesRead, s.lo, s.hi, s.all, s.selected = n, f.BytesRead, 0, n, true, nil
	for c, field := range s.schema {
		s.series.fill(&s.vectors[c], c, field)
	}
	return s.series.replay.End, nil
}

func variesBySample(column string) bool { return column == "time" || column == "value" }

// decodeEntries decodes the keys of a file, and applies the conditions on their columns. It returns nil if the columns have changed since the file's
// schema in a way that only decoding the batches reproduces.
func (s *Scanner) decodeEntries(f *series.File) (*seriesRows, error) {
	sources, err := s.Decoder.Sources(f.Schema)
	for c, source := range sources {
		if name := s.schema[c].Name; source.Conversion != nil || source.Name != name && (variesBySample(name) || variesBySample(source.Name)) {
			return nil, nil
		}
	}
	out := &seriesRows{of: s.current, rows: record.NewDelta(s.schema, f.Entries())}
	only := make([]bool, 0, f.Entries())
	var batch formats.BatchBuilder
	var text []byte
	keysErr := f.Keys(func(key []byte) {
		if only, text = append(only, len(key) > 0), append(text[:0], "{}"...); len(key) > 0 {
			text = append(text[:1], key[1:]...)
		}
		if batch.Add(nil, false, text); batch.Count() == emitRows || len(only) == f.Entries() {
			err = cmp.Or(err, s.Decoder.Decode(batch.Payload(), formats.Meta{Partition: s.Partition, Schema: f.Schema}, out.rows, nil))
			batch.Reset()
		}
	})
	if err := cmp.Or(keysErr, err); err != nil || out.rows.N != len(only) {
		return nil, err
	}
	for _, c := range s.conditions {
		if variesBySample(s.schema[c.column].Name) {
			continue
		}
		evaluated, err := s.evaluate(c, len(only), out.rows.Cols[c.column].Slice)
		if err != nil {
			return nil, err
		}
		for i := 0; evaluated && i < len(only); i++ {
			only[i] = only[i] && s.passed[i]
		}
	}
	out.replay = series.Replay{MaxSamples: max(minReplayRows, rowsPerEntry*len(only)), Only: only}
	return out, nil
}

// fill sets an output column for the loaded samples.
func (r *seriesRows) fill(out *columnar.Vector, c int, field record.Field) {
	samples := r.replay.Samples
	if out.Codes = out.Codes[:0]; !variesBySample(field.Name) {
		entries := make([]int32, len(r.replay.Entries))
		for i, e := range r.replay.Entries {
			entries[i] = int32(e)
		}
		out.Values.Gather(&r.rows.Cols[c], entries)
		for i := range samples {
			out.Codes = append(out.Codes, samples[i].Entry)
		}
		return
	}
	out.Values.Type = field.Type
	out.Values.Reset()
	for i := range samples {
		switch p := &samples[i]; {
		case field.Type != record.Double:
			out.Values.AppendInt(p.Time)
		case value.IsStaleNaN(p.Value):
			out.Values.AppendNull()
		default:
			out.Values.AppendFloat(p.Value)
		}
	}
}
