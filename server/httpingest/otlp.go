package httpingest

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"mime"
	"net/http"
	"slices"
	"strings"

	commonv1 "go.opentelemetry.io/proto/otlp/common/v1"
	logsv1 "go.opentelemetry.io/proto/otlp/logs/v1"
	metricsv1 "go.opentelemetry.io/proto/otlp/metrics/v1"
	resourcev1 "go.opentelemetry.io/proto/otlp/resource/v1"
	tracev1 "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/autoschema"
)

// signal is one of OTLP's kinds of data.
type signal struct {
	stream   string
	shape    *autoschema.Shape
	rejected string               // how its answers call the number of items that weren't taken
	message  func() proto.Message // its ExportServiceRequest, which has the fields of the message that files have
	rows     func(w *writer, m proto.Message) error
}

var (
	logsSignal = &signal{"logs", autoschema.LogsShape, "rejectedLogRecords",
		func() proto.Message { return new(logsv1.LogsData) },
		func(w *writer, m proto.Message) error { return w.logs(m.(*logsv1.LogsData)) }}
	metricsSignal = &signal{"metrics", autoschema.MetricsShape, "rejectedDataPoints",
		func() proto.Message { return new(metricsv1.MetricsData) },
		func(w *writer, m proto.Message) error { return w.metrics(m.(*metricsv1.MetricsData)) }}
	tracesSignal = &signal{"traces", autoschema.TracesShape, "rejectedSpans",
		func() proto.Message { return new(tracev1.TracesData) },
		func(w *writer, m proto.Message) error { return w.traces(m.(*tracev1.TracesData)) }}
)

// otlp takes a signal over HTTP, in protobuf or JSON; the answer is in the same.
func (s *Server) otlp(sig *signal) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
		inJSON := err == nil && kind == "application/json"
		if !inJSON && kind != "application/x-protobuf" {
			http.Error(w, "OTLP requires Content-Type application/x-protobuf or application/json, not "+r.Header.Get("Content-Type"), http.StatusUnsupportedMediaType)
			return
		}
		data, free, err := s.body(w, r)
		if err != nil {
			failOTLP(w, inJSON, err)
			return
		}
		defer free()
		m, rows := sig.message(), new(writer)
		if inJSON {
			err = unmarshalOTLPJSON(data, m, rows)
		} else {
			err = unmarshalRepaired(data, m)
		}
		if err != nil {
			failOTLP(w, inJSON, fault.Wrap(fault.Invalid, err, "the body is not an OTLP request for %s", sig.stream))
			return
		}
		rejected, why, err := s.export(r.Context(), optionsOf(r), sig, m, rows)
		switch {
		case err != nil:
			failOTLP(w, inJSON, err)
		case inJSON:
			answerJSON(w, http.StatusOK, partialJSON(sig, rejected, why))
		default:
			w.Header().Set("Content-Type", "application/x-protobuf")
			w.Write(partial(rejected, why)) //nolint:errcheck // nobody is left to be told
		}
	}
}

// export appends the items of a request, using w for their rows. It returns the number of rejected items and the reason, for the partial success response.
func (s *Server) export(ctx context.Context, opts options, sig *signal, m proto.Message, w *writer) (rejected int, why string, err error) {
	out, err := s.storeInParts(ctx, opts, sig, w, func() error { return sig.rows(w, m) })
	if err != nil || len(out.rejected) == 0 {
		return 0, "", err
	}
	return out.items(), strings.ToValidUTF8(out.describe("record"), "\ufffd"), nil
}

// partial is an ExportServiceResponse: its first field has the number of rejected items and the message.
func partial(rejected int, why string) []byte {
	if rejected == 0 {
		return nil
	}
	in := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), uint64(rejected))
	in = protowire.AppendString(protowire.AppendTag(in, 2, protowire.BytesType), why)
	return protowire.AppendBytes(protowire.AppendTag(nil, 1, protowire.BytesType), in)
}

func partialJSON(sig *signal, rejected int, why string) []byte {
	if rejected == 0 {
		return []byte("{}")
	}
	out := append([]byte(`{"partialSuccess":{"`+sig.rejected+`":"`), record.AppendJSONValue(nil, record.Value{Type: record.BigInt, Int: int64(rejected)})...)
	out = record.AppendJSONValue(append(out, `","errorMessage":`...), autoschema.TextValue(why))
	return append(out, "}}"...)
}

// failOTLP answers with a google.rpc.Status, as OTLP has it.
func failOTLP(w http.ResponseWriter, inJSON bool, err error) {
	status := fault.Status(err)
	if !inJSON {
		retryLater(w, statusOf(err))
		w.Header().Set("Content-Type", "application/x-protobuf")
		w.WriteHeader(statusOf(err))
		body, _ := proto.Marshal(status.Proto())
		w.Write(body) //nolint:errcheck // nobody is left to be told
		return
	}
	out := append([]byte(`{"code":`), record.AppendJSONValue(nil, record.Value{Type: record.BigInt, Int: int64(status.Code())})...)
	answerJSON(w, statusOf(err), append(record.AppendJSONValue(append(out, `,"message":`...), autoschema.TextValue(status.Message())), '}'))
}

// id adds the id of a trace or span, of size bytes, in hexadecimal digits. In JSON it comes as such digits, which protobuf's JSON takes for base64.
func (w *writer) id(name string, id []byte, size int) {
	switch {
	case len(id) == size*3/2:
		w.Text(name, strings.ToLower(base64.StdEncoding.EncodeToString(id)))
	case len(id) > 0:
		w.Text(name, hex.EncodeToString(id))
	}
}

// microsOf converts one of OTLP's unsigned times.
func microsOf(nanos uint64) int64 { return int64(nanos / 1000) }

// sourceCells returns the cells that identify the sender. The resource also holds the parts of the instrumentation scope that have no column.
func sourceCells(r *resourcev1.Resource, scope *commonv1.InstrumentationScope, withScopeName bool) []autoschema.Cell {
	var w writer
	all := slices.Clone(r.GetAttributes())
	for _, a := range all {
		switch a.GetKey() {
		case "service.name":
			w.Text("service", plainText(a.GetValue()))
		case "host.name":
			w.Text("host", plainText(a.GetValue()))
		}
	}
	if withScopeName {
		all = withText(all, "otel.scope.name", scope.GetName())
	}
	all = withText(all, "otel.scope.version", scope.GetVersion())
	for _, a := range scope.GetAttributes() {
		all = append(all, &commonv1.KeyValue{Key: "otel.scope." + a.GetKey(), Value: a.GetValue()})
	}
	w.attributes("resource", all)
	return w.Cells
}

// withText returns attributes with one more, unless its value is empty.
func withText(all []*commonv1.KeyValue, key, value string) []*commonv1.KeyValue {
	if value == "" {
		return all
	}
	return append(slices.Clip(all), &commonv1.KeyValue{Key: key, Value: &commonv1.AnyValue{Value: &commonv1.AnyValue_StringValue{StringValue: value}}})
}

// attributes adds an object of them, unless there are none.
func (w *writer) attributes(name string, all []*commonv1.KeyValue) {
	if len(all) > 0 {
		from := len(w.Buf)
		w.Buf = appendObject(w.Buf, all)
		w.Cell(name, record.JSONB, from)
	}
}

func appendObject(dst []byte, all []*commonv1.KeyValue) []byte {
	dst = append(dst, '{')
	for i, a := range all {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(record.AppendJSONValue(dst, autoschema.TextValue(a.GetKey())), ':')
		dst = appendAny(dst, a.GetValue())
	}
	return append(dst, '}')
}

// appendAny appends any value as JSON.
func appendAny(dst []byte, v *commonv1.AnyValue) []byte {
	switch v := v.GetValue().(type) {
	case *commonv1.AnyValue_StringValue:
		return record.AppendJSONValue(dst, autoschema.TextValue(v.StringValue))
	case *commonv1.AnyValue_BoolValue:
		if v.BoolValue {
			return append(dst, "true"...)
		}
		return append(dst, "false"...)
	case *commonv1.AnyValue_IntValue:
		return record.AppendJSONValue(dst, record.Value{Type: record.BigInt, Int: v.IntValue})
	case *commonv1.AnyValue_DoubleValue:
		return record.AppendJSONValue(dst, record.Value{Type: record.Double, Float: v.DoubleValue})
	case *commonv1.AnyValue_BytesValue:
		return record.AppendJSONValue(dst, autoschema.TextValue(base64.StdEncoding.EncodeToString(v.BytesValue)))
	case *commonv1.AnyValue_ArrayValue:
		dst = append(dst, '[')
		for i, e := range v.ArrayValue.GetValues() {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendAny(dst, e)
		}
		return append(dst, ']')
	case *commonv1.AnyValue_KvlistValue:
		return appendObject(dst, v.KvlistValue.GetValues())
	}
	return append(dst, "null"...)
}

// plainText is a value as text: JSON, where it isn't one.
func plainText(v *commonv1.AnyValue) string {
	if text, ok := v.GetValue().(*commonv1.AnyValue_StringValue); ok {
		return text.StringValue
	}
	if v.GetValue() == nil {
		return ""
	}
	return string(appendAny(nil, v))
}
