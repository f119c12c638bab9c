package promquery

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/util/annotations"

	"github.com/millrace/millrace/cluster/timeseries"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/sample"
)

// Estimates of memory, in bytes, without the labels and samples. That of a series includes the engine's.
const (
	seriesBytes = 400
	chunkBytes  = 200
	labelBytes  = 64
	// reserveBytes is how much is added to the statement's memory at a time.
	reserveBytes = 64 << 10
)

// seriesSet collects the result of a selector. It implements timeseries.Sink, and then storage.SeriesSet.
type seriesSet struct {
	reader           *Reader
	minTime, maxTime int64 // milliseconds
	mergesReplicas   bool
	hidesReports     bool   // the agent's series about its scraping are left out, so that {job="a"} selects what it does in Prometheus
	counters         bool   // the function is among the counterFunctions
	limit            int    // if not 0, only so many of the first series or labels are needed, without samples
	metric           string // the view whose rows are being added

	all      []*storedSeries
	byHash   map[uint64]*storedSeries
	labels   map[string]bool
	warnings annotations.Annotations
	next     int

	bytes, reserved int64
}

// storedSeries implements storage.Series.
type storedSeries struct {
	set    *seriesSet
	labels labels.Labels
	chunks []chunk
	metric string // a view that has rows of the series
	deltas bool   // the samples are OTLP deltas

	identity labels.Labels // see withNormalBounds
}

type chunk struct {
	timeseries.Chunk
	replica string
}

func (r *Reader) newSet(minTime, maxTime int64) *seriesSet {
	return &seriesSet{reader: r, minTime: minTime, maxTime: maxTime, byHash: map[uint64]*storedSeries{}, labels: map[string]bool{}}
}

func (s *seriesSet) reset() {
	s.all, s.bytes = nil, 0
	clear(s.byHash)
	clear(s.labels)
}

func (s *seriesSet) grow(bytes int64) error {
	if s.bytes += bytes; s.bytes <= s.reserved {
		return nil
	}
	more := max(s.bytes-s.reserved, reserveBytes)
	s.reserved += more
	return s.reader.memory.Add(more)
}

// AddChunk implements timeseries.Sink.
func (s *seriesSet) AddChunk(of labels.Labels, c timeseries.Chunk) error {
	replica := ""
	for _, name := range replicaLabels {
		if v := of.Get(name); v != "" && s.mergesReplicas {
			of, replica = labels.NewBuilder(of).Del(name).Labels(), replica+v
		}
	}
	identity := of
	if s.metric == "" {
		identity = withNormalBounds(of)
	}
	hash := identity.Hash()
	found := s.byHash[hash]
	for ; found != nil && !labels.Equal(found.identity, identity); found = s.byHash[hash] {
		hash++
	}
	bytes := int64(chunkBytes + c.Bytes())
	if found == nil {
		if of.Has(sample.MetadataLabel) || s.hidesReports && of.Has(sample.AgentLabel) {
			return nil
		}
		if s.reader.series+len(s.all) >= MaxSeries {
			return fault.SQL(fault.TooLarge, "54000", "the query selects more than %d series; add label matchers, or use a recording rule", MaxSeries)
		}
		found = &storedSeries{set: s, labels: of, identity: identity}
		s.all, s.byHash[hash] = append(s.all, found), found
		bytes += seriesBytes + int64(of.ByteSize()) + s.reader.growth.bytes(int(of.ByteSize()))
	} else {
		if !labels.Equal(found.labels, of) { // it has several spellings
			found.labels = identity
		}
		if c.Count == 0 {
			return nil
		}
	}
	found.chunks, found.metric = append(found.chunks, chunk{c, replica}), s.metric
	found.deltas = found.deltas || sample.IsDelta(c.Start)
	return cmp.Or(s.grow(bytes), s.trim())
}

// trim discards what is beyond the limit, once that is most of the set.
func (s *seriesSet) trim() (err error) {
	if s.limit <= 0 || (len(s.all)+len(s.labels))/2 <= s.limit {
		return nil
	}
	s.sort()
	all, texts := s.all, slices.Sorted(maps.Keys(s.labels))
	s.reset()
	for _, series := range all[:min(len(all), s.limit)] {
		err = cmp.Or(err, s.AddChunk(series.labels, timeseries.Chunk{}))
	}
	for _, text := range texts[:min(len(texts), s.limit)] {
		err = cmp.Or(err, s.AddLabel(text))
	}
	return err
}

// AddLabel implements timeseries.Sink.
func (s *seriesSet) AddLabel(text string) error {
	if s.labels[text] {
		return nil
	}
	s.labels[strings.Clone(text)] = true
	return cmp.Or(s.grow(int64(labelBytes+len(text))), s.trim())
}

// points estimates how many samples the engine makes of the set in some steps. Its own limit covers an underestimate.
func (s *seriesSet) points(steps int64) (n int64) {
	for _, series := range s.all {
		n += min(max(steps, 1), int64(series.samples()))
	}
	return n
}

// sort makes results independent of the order in which nodes answer. Sums of floats depend on the order of the series, and of two samples with one
// timestamp, the first counts.
func (s *seriesSet) sort() {
	slices.SortFunc(s.all, func(a, b *storedSeries) int { return labels.Compare(a.labels, b.labels) })
	for _, series := range s.all {
		slices.SortStableFunc(series.chunks, func(a, b chunk) int {
			return cmp.Or(cmp.Compare(a.replica, b.replica), cmp.Compare(a.Partition, b.Partition))
		})
	}
}

func (s *seriesSet) Next() bool {
	s.next++
	return s.next <= len(s.all)
}

func (s *seriesSet) At() storage.Series { return s.all[s.next-1] }

func (s *seriesSet) Err() error { return nil }

func (s *seriesSet) Warnings() annotations.Annotations { return s.warnings }

func (s *storedSeries) Labels() labels.Labels { return s.labels }

func (s *storedSeries) samples() (n int) {
	for i := range s.chunks {
		n += s.chunks[i].Count
	}
	return n
}

func (s *storedSeries) Iterator(reused chunkenc.Iterator) chunkenc.Iterator {
	it, ok := reused.(*iterator)
	if !ok {
		it = &iterator{}
	}
	if it.err = it.load(s); it.err != nil {
		it.points, s.set.reader.failure = nil, it.err
	}
	return it
}
