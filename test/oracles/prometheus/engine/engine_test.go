// Package engine runs the tests that come with Prometheus's engine over Millrace's storage.
package engine

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/promqltest"
	"github.com/prometheus/prometheus/storage"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/timeseries"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/record/series"
	"github.com/millrace/millrace/service/promquery"
)

// store passes samples through everything between a node's append and its engine, except for the log: records, heads or files, and a reader.
type store struct {
	storage.Storage // nil: the tests use only the methods below
	promquery.Client
	reader  *promquery.Reader
	def     *streamv1.Stream
	sealed  bool
	pending sample.Batch
	sources []series.Source // one for each commit
}

func newStore(t testing.TB, sealed bool) *store {
	s := &store{def: &streamv1.Stream{Id: 1, Name: sample.DefaultStream, Format: formats.JSON}, sealed: sealed}
	for _, c := range autoschema.MetricsShape.Columns {
		s.def.Columns = append(s.def.Columns, &millracev1.Column{Name: c.Name, Type: c.Type.String()})
	}
	snapshot, err := catalogcache.New(&internalv1.ClusterState{Version: catalog.CurrentVersion, Streams: []*internalv1.StreamDef{{Stream: s.def}}}, nil, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	service := &promquery.Service{Applied: &catalogcache.Applied{}, Series: s, Memory: &reading.Memory{Each: 1 << 40, Governor: resource.NewGovernor(resource.Config{QueryBytes: 1 << 40})}}
	service.Applied.Current.Store(snapshot)
	s.reader = service.NewReader(context.Background(), s, "")
	return s
}

func (s *store) MayRead(string) error { return nil }

func (s *store) Read(_ context.Context, _ ids.StreamID, q *timeseries.Query, to timeseries.Sink, _ func()) (err error) {
	for _, src := range s.sources {
		err = cmp.Or(err, q.From(src, q.Query, 0, to))
	}
	return err
}

func (s *store) Querier(minTime, maxTime int64) (storage.Querier, error) {
	return s.reader.Querier(minTime, maxTime)
}

func (s *store) AppenderV2(context.Context) storage.AppenderV2 { return s }

func (s *store) Append(_ storage.SeriesRef, l labels.Labels, start, at int64, v float64, _ *histogram.Histogram, h *histogram.FloatHistogram, _ storage.AppendV2Options) (storage.SeriesRef, error) {
	return 0, s.pending.AddSeries(sample.Key{Start: start}, l, at, v, h)
}

func (s *store) Rollback() error {
	s.pending.Truncate(0)
	return nil
}

func (s *store) Commit() error {
	defer s.pending.Truncate(0)
	decoder, err := formats.NewDecoder(s.def, sample.Columns())
	head, loader := series.NewHead(0), series.NewLoader(decoder)
	for ; int(head.End) < s.pending.Len() && err == nil; head.End++ {
		var batch formats.BatchBuilder
		value, _ := s.pending.Record(int(head.End))
		batch.Add(nil, false, value)
		_, err = loader.Add(head, head.End, batch.Payload(), formats.Meta{BaseOffset: head.End})
	}
	if s.sources = append(s.sources, head); err != nil || !s.sealed {
		return err
	}
	columns, _, _ := columnscan.Empty(s.def, 0, head.End, false)
	file, rebuilt, err := head.Seal(columns, func() {})
	if len(rebuilt) != s.pending.Len() {
		return fmt.Errorf("%d of %d batches were rebuilt: %v", len(rebuilt), s.pending.Len(), err)
	}
	s.sources[len(s.sources)-1], err = series.Open(bytes.NewReader(file), int64(len(file)), nil)
	return err
}

func (s *store) Close() error {
	s.reader.Close()
	return nil
}

func TestBuiltin(t *testing.T) {
	for name, sealed := range map[string]bool{"unsealed": false, "sealed": true} {
		t.Run(name, func(t *testing.T) {
			engine := promqltest.NewTestEngine(t, false, 0, promqltest.DefaultMaxSamplesPerQuery)
			promqltest.RunBuiltinTestsWithStorage(t, engine, func(t testing.TB) storage.Storage { return newStore(t, sealed) })
		})
	}
}
