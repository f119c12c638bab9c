package promquery

import (
	"bytes"
	"cmp"
	"context"
	"regexp"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"

	"github.com/millrace/millrace/cluster/timeseries"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// The index cannot apply policies, and rows lack a part of their samples, such as native histograms. For a restricted role, SQL therefore selects the
// rows, and a sample from the index counts only if it repeats what those rows show.

const (
	// maxCachedKeys bounds the keys whose series are remembered during a scan.
	maxCachedKeys = 16 << 10
	// visibleBytes is the memory of a visibleRow, with the unused capacity of its slice.
	visibleBytes = 20
)

var (
	histogramSuffixes = []string{"_count", "_sum", "_bucket"}
	firstWord         = regexp.MustCompile(`^[[:alnum:]]*`)
)

// rowUse is what a row is to a series.
type rowUse uint8

const (
	asFloat     rowUse = iota
	asPart             // of a native histogram
	asCompanion        // it implies a sample of target_info
)

type visibleSeries struct {
	labels string
	use    rowUse
}

type visibleRow struct {
	time  int64 // microseconds
	value float64
}

type visibleRows []visibleRow

func compareVisible(a, b visibleRow) int {
	return cmp.Or(cmp.Compare(a.time, b.time), cmp.Compare(a.value, b.value))
}

// restrictedSink passes the visible samples to a set.
type restrictedSink struct {
	*seriesSet
	query   *timeseries.Query
	visible map[visibleSeries]*visibleRows
	byKey   map[string][]*visibleRows
}

// readRestricted adds the series of a metrics stream of which the client may read only a part.
func (r *Reader) readRestricted(ctx context.Context, o *sql.Object, q *timeseries.Query, set *seriesSet) error {
	rows := &rowQuery{columns: map[string]string{}}
	for _, name := range sample.Columns() {
		rows.columns[name] = syntax.NameText(name)
	}
	if name := metricName(q.Matchers); name != "" {
		condition := rows.equal("name", name)
		for _, suffix := range histogramSuffixes {
			condition += " OR " + rows.equal("name", name+suffix)
		}
		const translated = "service IS NOT NULL OR host IS NOT NULL OR resource IS NOT NULL OR type IS NOT NULL AND name LIKE "
		rows.conditions = []string{"(" + condition + " OR " + translated + syntax.LiteralText(firstWord.FindString(name)+"%") + ")"}
	}
	sink := &restrictedSink{set, q, map[visibleSeries]*visibleRows{}, map[string][]*visibleRows{}}
	if err := r.selectRows(ctx, o, rows, q, set, sink.addRows); err != nil || len(sink.visible) == 0 {
		return err
	}
	for _, rows := range sink.visible {
		slices.SortFunc(*rows, compareVisible)
	}
	return r.service.Series.Read(ctx, ids.StreamID(o.Stream.Id), &timeseries.Query{Query: q.Query, Want: timeseries.Chunks}, sink, set.reset)
}

func (s *restrictedSink) addRows(d *record.Delta) error {
	var text []byte
	size := 0
	for i := range d.N {
		p, key, _ := sample.FromRow(d, i) // the query admits only finite times
		text = key.Append(text[:0])
		lists, known := s.byKey[string(text)]
		if !known {
			if len(s.byKey) == maxCachedKeys {
				clear(s.byKey)
			}
			before := len(s.visible)
			lists = s.listsOf(key)
			s.byKey[string(text)], size = lists, size+(len(s.visible)-before)*(labelBytes+len(text))
		}
		for _, rows := range lists {
			// A list of series or labels needs only one sample of each.
			if s.query.Want == timeseries.Chunks || len(*rows) == 0 || (*rows)[0].time == p.Time {
				*rows, size = append(*rows, visibleRow{p.Time, p.Value}), size+visibleBytes
			}
		}
	}
	return s.reader.Reserve(size)
}

// listsOf returns the rows of each selected series to which a key may belong, whatever its fields without a column are.
func (s *restrictedSink) listsOf(key sample.Key) (lists []*visibleRows) {
	add := func(series labels.Labels, use rowUse) {
		if series.IsEmpty() || slices.ContainsFunc(s.query.Matchers, func(m *labels.Matcher) bool { return !m.Matches(series.Get(m.Name)) }) {
			return
		}
		id := visibleSeries{string(series.Bytes(nil)), use}
		if s.visible[id] == nil {
			s.visible[id] = new(visibleRows)
		}
		if !slices.Contains(lists, s.visible[id]) {
			lists = append(lists, s.visible[id])
		}
	}
	for _, flags := range []sample.Key{{}, {OTLP: true}, {OTLP: true, UpDown: true}} {
		if key.OTLP, key.UpDown = flags.OTLP, flags.UpDown; key.OTLP && len(key.Type) == 0 {
			break
		}
		series, companion := key.Series(false)
		add(series, asFloat)
		add(companion, asCompanion)
		for _, suffix := range histogramSuffixes {
			if family, ok := bytes.CutSuffix(key.Name, []byte(suffix)); ok {
				whole := key
				whole.Name = append(slices.Clip(family), "_count"...)
				series, _ = whole.Series(true)
				add(labels.NewBuilder(series).Del("le").Labels(), asPart)
			}
		}
	}
	return lists
}

// AddChunk implements timeseries.Sink.
func (s *restrictedSink) AddChunk(of labels.Labels, c timeseries.Chunk) (err error) {
	name := string(of.Bytes(nil))
	floats, parts, companions := s.visible[visibleSeries{name, asFloat}], s.visible[visibleSeries{name, asPart}], s.visible[visibleSeries{name, asCompanion}]
	if cmp.Or(floats, parts, companions) == nil {
		return nil
	}
	c.Chunk, err = c.Filter(func(p sample.Point) bool {
		if len(p.Histogram) > 0 {
			return parts.haveHistogram(p)
		}
		return floats.have(p.Time, p.Value) || p.Value == 1 && companions.follow(p.Time)
	})
	switch {
	case err != nil || c.Count == 0:
		return err
	case s.query.Want != timeseries.Labels:
		return s.seriesSet.AddChunk(of, c)
	}
	return of.Validate(func(l labels.Label) error {
		switch s.query.Label {
		case "":
			return s.AddLabel(l.Name)
		case l.Name:
			return s.AddLabel(l.Value)
		}
		return nil
	})
}

func (rows *visibleRows) have(micros int64, v float64) (found bool) {
	if rows != nil {
		_, found = slices.BinarySearchFunc(*rows, visibleRow{micros, v}, compareVisible)
	}
	return found
}

// follow reports whether a row is within the second for which a sample of a companion stands.
func (rows *visibleRows) follow(micros int64) bool {
	if rows == nil {
		return false
	}
	i, _ := slices.BinarySearchFunc(*rows, micros, func(r visibleRow, at int64) int { return cmp.Compare(r.time, at) })
	return i < len(*rows) && (*rows)[i].time-micros < 1e6
}

// haveHistogram reports whether the rows show the count, the sum and every bucket of a native histogram.
func (rows *visibleRows) haveHistogram(p sample.Point) bool {
	var message prompb.Histogram
	if found := rows.have(p.Time, p.Value); !found || value.IsStaleNaN(p.Value) {
		return found
	}
	if message.Unmarshal(p.Histogram) != nil {
		return false
	}
	h, err := sample.FromNative(p.Time, message)
	all := true
	return err == nil && h.Rows(&sample.Key{}, func(part sample.Point, _ *sample.Key) error {
		all = all && (part.Value == 0 || rows.have(p.Time, part.Value)) // OTLP may omit the sum
		return nil
	}) == nil && all
}
