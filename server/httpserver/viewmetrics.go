package httpserver

import (
	"context"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// maxViewSeries bounds the series of one view in a scrape.
const maxViewSeries = 50_000

// viewMetrics serves GET /metrics/views/NAME: the rows of a materialized view or table as Prometheus metrics. Key columns become labels, and
// each other numeric column becomes the gauge NAME_COLUMN.
func (s *Server) viewMetrics(w http.ResponseWriter, r *http.Request) {
	families, err := s.viewFamilies(r.Context(), r.PathValue("name"))
	if err != nil {
		status := http.StatusBadRequest
		switch {
		case fault.KindOf(err) == fault.NotFound:
			status = http.StatusNotFound
		case fault.KindOf(err) == fault.Denied:
			status = http.StatusForbidden
		case fault.Retryable(err):
			status = http.StatusServiceUnavailable
		}
		http.Error(w, err.Error(), status)
		return
	}
	format := expfmt.NegotiateAccept(r.Header, expfmt.DefaultAcceptedFormats()...)
	w.Header().Set("Content-Type", string(format))
	enc := expfmt.NewEncoder(w, format)
	for _, f := range families {
		if len(f.Metric) > 0 && enc.Encode(f) != nil {
			return // the client has gone
		}
	}
}

// viewFamilies reads a view at one tick. It rejects a view without a key, because two rows with the same labels would fail the whole scrape.
func (s *Server) viewFamilies(ctx context.Context, name string) ([]*dto.MetricFamily, error) {
	var view *sql.Object
	if _, err := s.Applied.Lookup(ctx, func(c *catalogcache.Snapshot) bool {
		view = c.ByName[name]
		return view != nil
	}); err != nil {
		return nil, err
	}
	switch {
	case view == nil || view.Plan == nil:
		return nil, fault.New(fault.NotFound, "materialized view or table %q does not exist", name)
	case len(view.Plan.Key) == 0:
		return nil, fault.New(fault.Unsupported, "%q has no key to use as labels; add a GROUP BY on the columns that identify a row", name)
	}
	if err := s.Auth.Allow(ctx, access.Select, s.Auth.Relation(name)); err != nil {
		return nil, err
	}
	var labels, gauges []int
	var families []*dto.MetricFamily
	for i, f := range view.Columns {
		switch {
		case slices.Contains(view.Plan.Key, i):
			labels = append(labels, i)
		case f.Type == record.BigInt || f.Type == record.Double || f.Type == record.Numeric || f.Type == record.Boolean || f.Type == record.TimestampTZ:
			gauges = append(gauges, i)
			families = append(families, &dto.MetricFamily{
				Name: proto.String(metricName(name + "_" + f.Name)), Type: dto.MetricType_GAUGE.Enum(), Help: proto.String("Column " + f.Name + " of " + name + "."),
			})
		}
	}
	if len(gauges) == 0 {
		return nil, fault.New(fault.Unsupported, "%q has no numeric column besides its key", name)
	}
	var full error
	_, err := s.SQL.OwnSQL(ctx, "SELECT * FROM "+syntax.Quoted(name), func(d *record.Delta, i int) {
		if len(families[0].Metric)*len(families) >= maxViewSeries { // a partial result would look complete
			full = fault.New(fault.TooLarge, "%q has more than %d series; create a view with only the rows that you need", name, maxViewSeries)
			return
		}
		pairs := make([]*dto.LabelPair, len(labels))
		for k, col := range labels {
			pairs[k] = &dto.LabelPair{Name: proto.String(labelName(view.Columns[col].Name)), Value: proto.String(string(record.AppendText(nil, &d.Cols[col], i)))}
		}
		for k, col := range gauges {
			families[k].Metric = append(families[k].Metric, &dto.Metric{Label: pairs, Gauge: &dto.Gauge{Value: proto.Float64(gaugeOf(d.Cols[col].Value(i)))}})
		}
	})
	for _, f := range families { // partitions answer in any order
		slices.SortFunc(f.Metric, func(a, b *dto.Metric) int {
			return slices.CompareFunc(a.Label, b.Label, func(x, y *dto.LabelPair) int { return strings.Compare(x.GetValue(), y.GetValue()) })
		})
	}
	if err == nil {
		err = full
	}
	return families, err
}

// gaugeOf converts a value to a number. A timestamp becomes seconds since 1970, and NULL becomes NaN.
func gaugeOf(v record.Value) float64 {
	switch {
	case v.Null:
		return math.NaN()
	case v.Type == record.Double:
		return v.Float
	case v.Type == record.Numeric:
		f, _ := strconv.ParseFloat(string(v.Bytes), 64) // infinite if out of range
		return f
	case v.Type == record.TimestampTZ:
		return float64(v.Int) / 1e6
	}
	return float64(v.Int)
}

var (
	notInMetric = regexp.MustCompile(`[^a-zA-Z0-9_:]`)
	notInLabel  = regexp.MustCompile(`[^a-zA-Z0-9_]`)
	digitFirst  = regexp.MustCompile(`^[0-9]`)
)

func metricName(s string) string {
	return digitFirst.ReplaceAllString(notInMetric.ReplaceAllString(s, "_"), "_$0")
}

func labelName(s string) string {
	return digitFirst.ReplaceAllString(notInLabel.ReplaceAllString(s, "_"), "_$0")
}
