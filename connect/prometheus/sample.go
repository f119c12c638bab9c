package prometheus

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// staleMarker is the NaN that ends a series in Prometheus.
const staleMarker = 0x7ff0000000000002

var (
	metricNames = regexp.MustCompile(`^[a-zA-Z_:][a-zA-Z0-9_:]*$`)
	labelNames  = regexp.MustCompile(`^[a-zA-Z_][a-zA-Z0-9_]*$`)
)

// samples makes samples of rows.
type samples struct {
	columns record.Schema
	metrics []metric
	labels  []int // by name
	time    int   // -1: the time of the change
	keyed   bool
	ends    bool // a deletion has the labels and a time of its own, so it can end the series
}

type metric struct {
	name  string
	value int // column
}

// sample is one that is ready to be sent.
type sample struct {
	confirmed bool // by an earlier attempt
	id        connect.ChangeID
	millis    int64
	labels    uint64 // a hash that identifies the series
	stale     bool   // it ends the series
	series    []byte // field 1 of a WriteRequest: a TimeSeries
}

// rank orders the samples of one series and time.
func (s sample) rank() int {
	if s.stale {
		return 1
	}
	return 0
}

// maxAhead is how far in the future a sample may be. Older versions of Prometheus accept any time, and then reject the current samples of all other senders.
const maxAhead = 10 * time.Minute

func newSamples(spec connect.SinkSpec) (samples, error) {
	s := samples{columns: spec.Columns, time: -1, keyed: len(spec.Key) > 0}
	wrong := func(option, message, hint string) (samples, error) {
		return s, &connect.OptionError{Option: option, Message: "option " + option + ": " + message, Hint: hint}
	}
	position := func(name string) int { return spec.Columns.Index(name) }
	if name := spec.Options.Text("time"); name != "" {
		if s.time = position(name); s.time < 0 || !spec.Columns[s.time].Type.IsInstant() {
			return wrong("time", name+" is not a timestamp column", "it must be a TIMESTAMPTZ or TIMESTAMP")
		}
	}
	labels := spec.Options.List("labels")
	for _, name := range labels {
		if position(name) < 0 {
			return wrong("labels", "column "+name+" does not exist", "")
		}
		s.labels = append(s.labels, position(name))
	}
	if labels == nil {
		s.labels = slices.DeleteFunc(slices.Clone(spec.Key), func(i int) bool { return i == s.time })
	}
	for _, i := range s.labels {
		if name := spec.Columns[i].Name; !labelNames.MatchString(name) || strings.HasPrefix(name, "__") {
			return wrong("labels", fmt.Sprintf("%q is not a valid Prometheus label name", name), "give the column another name with AS")
		}
	}
	slices.SortFunc(s.labels, func(a, b int) int { return strings.Compare(spec.Columns[a].Name, spec.Columns[b].Name) })
	s.ends = !slices.ContainsFunc(s.labels, func(i int) bool { return !slices.Contains(spec.Key, i) }) && s.time < 0

	base := spec.Options.Text("metric")
	if base == "" {
		base = spec.Name
	}
	values := spec.Options.List("value")
	for _, name := range values {
		if i := position(name); i < 0 || !isNumber(spec.Columns[i].Type) {
			return wrong("value", name+" is not a numeric column", "")
		}
	}
	for i, f := range spec.Columns {
		if values == nil && isNumber(f.Type) && i != s.time && !slices.Contains(s.labels, i) && !slices.Contains(spec.Key, i) || slices.Contains(values, f.Name) {
			s.metrics = append(s.metrics, metric{base, i})
		}
	}
	if len(s.metrics) == 0 {
		return wrong("value", "there is no column for the sample values", "write value = '...' with the name of a numeric column")
	}
	for i := range s.metrics {
		if len(values) != 1 {
			s.metrics[i].name += "_" + spec.Columns[s.metrics[i].value].Name
		}
		if !metricNames.MatchString(s.metrics[i].name) {
			return wrong("metric", fmt.Sprintf("%q is not a valid Prometheus metric name", s.metrics[i].name), "use only letters, digits, _ and :")
		}
	}
	return s, nil
}

func isNumber(t record.Type) bool {
	return t == record.BigInt || t == record.Double || t == record.Numeric || t == record.Boolean
}

// append adds the samples of a change. An error is a reason to refuse it.
func (s *samples) append(dst []sample, change *connect.Change) ([]sample, error) {
	if change.Delete && !s.ends {
		return dst, nil
	}
	at := int64(change.Tick)
	if s.time >= 0 {
		v := change.Row[s.time]
		if at = v.Int; v.Null || record.IsInfinite(v.Int) {
			return dst, errors.New("the time " + s.columns[s.time].Name + " is NULL or infinite")
		}
		if at > time.Now().Add(maxAhead).UnixMicro() {
			return dst, fmt.Errorf("the time %s is more than %v in the future", s.columns[s.time].Name, maxAhead)
		}
	}
	for _, m := range s.metrics {
		// NULL ends the series too. Otherwise queries would return the previous value.
		v := change.Row[m.value]
		next, value := sample{id: change.ID(), confirmed: change.Confirmed, millis: at / 1000, stale: change.Delete || v.Null}, v.Float
		switch {
		case next.stale && (!s.ends || !s.keyed):
			continue
		case next.stale:
			value = math.Float64frombits(staleMarker)
		case v.Type == record.BigInt, v.Type == record.Boolean:
			value = float64(v.Int)
		case v.Type == record.Numeric:
			value, _ = strconv.ParseFloat(string(v.Bytes), 64) // infinite if it is out of range
		}
		labels := s.labelsOf(m.name, change.Row)
		next.labels, next.series = xxhash.Sum64(labels), timeSeries(labels, value, next.millis)
		dst = append(dst, next)
	}
	return dst, nil
}

// labelsOf encodes the labels of a row. The protocol requires them sorted by name, so __name__ comes after upper-case names.
func (s *samples) labelsOf(metric string, row []record.Value) (labels []byte) {
	const nameLabel = "__name__"
	named := false
	for _, i := range s.labels {
		if !named && s.columns[i].Name > nameLabel {
			labels, named = appendLabel(labels, nameLabel, metric), true
		}
		if text := record.AppendTextValue(nil, row[i]); len(text) > 0 { // an empty label is the same as no label
			labels = appendLabel(labels, s.columns[i].Name, strings.ToValidUTF8(string(text), "\uFFFD"))
		}
	}
	if !named {
		labels = appendLabel(labels, nameLabel, metric)
	}
	return labels
}

// timeSeries encodes a TimeSeries of one sample, as Prometheus's prompb/types.proto defines it.
func timeSeries(labels []byte, value float64, millis int64) []byte {
	sample := protowire.AppendFixed64(protowire.AppendTag(nil, 1, protowire.Fixed64Type), math.Float64bits(value))
	sample = protowire.AppendVarint(protowire.AppendTag(sample, 2, protowire.VarintType), uint64(millis))
	series := protowire.AppendBytes(protowire.AppendTag(labels, 2, protowire.BytesType), sample)
	return protowire.AppendBytes(protowire.AppendTag(nil, 1, protowire.BytesType), series)
}

func appendLabel(dst []byte, name, value string) []byte {
	label := protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), name)
	label = protowire.AppendString(protowire.AppendTag(label, 2, protowire.BytesType), value)
	return protowire.AppendBytes(protowire.AppendTag(dst, 1, protowire.BytesType), label)
}
