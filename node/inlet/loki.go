package inlet

import (
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// loki takes lines as clients of Loki push them: protobuf in one block of snappy, or JSON. They go to the stream logs.
func (s *Server) loki(w http.ResponseWriter, r *http.Request) {
	fail := func(err error) {
		status := statusOf(err)
		retryLater(w, status)
		http.Error(w, err.Error(), status)
	}
	kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	var data []byte
	var free func()
	var err error
	read := (*linesIn).protobuf
	if kind == "application/json" {
		read = (*linesIn).json
		data, free, err = s.body(w, r)
	} else {
		data, free, err = s.snappyBody(w, r)
	}
	if err != nil {
		fail(err)
		return
	}
	defer free()
	var in linesIn
	if err := read(&in, data); err != nil {
		if fault.KindOf(err) != fault.TooLarge {
			err = fault.Wrap(fault.Invalid, err, "the body is no push request of Loki")
		}
		fail(err)
		return
	}
	_, bad, err := s.store(r.Context(), logsSignal.stream, logsShape, in.w.rows)
	if err != nil {
		fail(err)
		return
	}
	if len(bad) > 0 { // the others are stored; clients don't come back after this status
		http.Error(w, told(logsSignal.stream, "entry", bad), http.StatusBadRequest)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// linesIn makes rows of the lines of a push request.
type linesIn struct{ w writer }

// label is a name with its value. Loki's streams have some, and each line may have more.
type label struct{ name, value string }

// lokiColumns are the labels that the columns of logs are filled from, best first.
var lokiColumns = []struct {
	column string
	labels []string
}{
	{"severity", []string{"level", "severity", "detected_level"}},
	{"service", []string{"service_name", "service", "app", "job"}},
	{"host", []string{"host", "hostname", "node_name", "instance"}},
	{"trace_id", []string{"trace_id", "traceID"}},
	{"span_id", []string{"span_id", "spanID"}},
}

// line adds the row of a line, which has the labels of its stream and its own.
func (in *linesIn) line(nanos int64, text string, labels []label) error {
	w := &in.w
	w.nanos("time", nanos)
	w.value("message", textValue(text))
	for _, c := range lokiColumns {
		for _, name := range c.labels {
			if i := slices.IndexFunc(labels, func(l label) bool { return l.name == name && l.value != "" }); i >= 0 {
				w.text(c.column, labels[i].value)
				break
			}
		}
	}
	if len(labels) > 0 {
		from := len(w.buf)
		for i, l := range labels {
			w.buf = append(w.buf, "{,"[min(i, 1)])
			w.buf = append(record.AppendJSONValue(w.buf, textValue(l.name)), ':')
			w.buf = record.AppendJSONValue(w.buf, textValue(l.value))
		}
		w.buf = append(w.buf, '}')
		w.cell("attributes", record.JSONB, from)
	}
	return w.row("", len(w.rows)+1)
}

// json reads {"streams":[{"stream":{"app":"shop"},"values":[["1766248000000000000","a line",{"user":"7"}]]}]}, and the form that was before it, which some loggers
// still send by default: {"streams":[{"labels":"{app=\"shop\"}","entries":[{"ts":"2025-12-20T16:26:40Z","line":"a line"}]}]}.
func (in *linesIn) json(data []byte) error {
	var request struct {
		Streams []struct {
			Stream map[string]string
			Values [][]json.RawMessage

			Labels  string
			Entries []struct {
				TS   time.Time
				Line string
			}
		}
	}
	if err := json.Unmarshal(data, &request); err != nil {
		return err
	}
	for _, s := range request.Streams {
		labels := sorted(s.Stream)
		if s.Labels != "" {
			older, err := parseLabels(s.Labels)
			if err != nil {
				return err
			}
			labels = append(labels, older...)
		}
		for _, e := range s.Entries {
			if err := in.line(e.TS.UnixNano(), e.Line, labels); err != nil {
				return err
			}
		}
		for _, v := range s.Values {
			var at, text string
			var own map[string]string
			if len(v) < 2 || len(v) > 3 {
				return errors.New("an entry is a time and a line, and may have an object of labels")
			}
			err := errors.Join(json.Unmarshal(v[0], &at), json.Unmarshal(v[1], &text))
			if len(v) == 3 {
				err = errors.Join(err, json.Unmarshal(v[2], &own))
			}
			if err != nil {
				return err
			}
			nanos, err := strconv.ParseInt(at, 10, 64)
			if err != nil {
				return fmt.Errorf("%q is no time in nanoseconds since 1970", at)
			}
			if err := in.line(nanos, text, append(labels[:len(labels):len(labels)], sorted(own)...)); err != nil {
				return err
			}
		}
	}
	return nil
}

// sorted returns labels in the order of their names.
func sorted(labels map[string]string) []label {
	out := make([]label, 0, len(labels))
	for name, value := range labels {
		out = append(out, label{name, value})
	}
	slices.SortFunc(out, func(a, b label) int { return strings.Compare(a.name, b.name) })
	return out
}

// protobuf reads a logproto.PushRequest: its field 1 are streams.
func (in *linesIn) protobuf(data []byte) error {
	return fields(data, func(number protowire.Number, stream []byte, _ uint64) error {
		if number != 1 {
			return nil
		}
		return in.stream(stream)
	})
}

// stream reads the labels (1) of a stream as text, and then its entries (2): a time (1), the line (2) and labels of its own (3).
func (in *linesIn) stream(stream []byte) error {
	var labels []label
	err := fields(stream, func(number protowire.Number, text []byte, _ uint64) (err error) {
		if number == 1 {
			labels, err = parseLabels(string(text))
		}
		return err
	})
	if err != nil {
		return err
	}
	return fields(stream, func(number protowire.Number, entry []byte, _ uint64) error {
		if number != 2 {
			return nil
		}
		var at [3]int64 // of a google.protobuf.Timestamp: seconds (1) and nanoseconds (2)
		var text string
		all := labels[:len(labels):len(labels)]
		err := fields(entry, func(number protowire.Number, part []byte, _ uint64) error {
			switch number {
			case 1:
				return fields(part, func(number protowire.Number, _ []byte, bits uint64) error {
					if number == 1 || number == 2 {
						at[number] = int64(bits)
					}
					return nil
				})
			case 2:
				text = string(part)
			case 3:
				name, value, err := pair(part)
				all = append(all, label{name, value})
				return err
			}
			return nil
		})
		if err != nil {
			return err
		}
		return in.line(at[1]*1e9+at[2], text, all)
	})
}

// pair reads a message with a name (1) and a value (2).
func pair(message []byte) (name, value string, err error) {
	err = fields(message, func(number protowire.Number, text []byte, _ uint64) error {
		switch number {
		case 1:
			name = string(text)
		case 2:
			value = string(text)
		}
		return nil
	})
	return name, value, err
}

// parseLabels reads labels as Prometheus writes them: {app="shop", path="C:\\"}.
func parseLabels(text string) ([]label, error) {
	wrong := fmt.Errorf("%q are no labels; some look like {app=\"shop\"}", shortened([]byte(text)))
	rest, ok := strings.CutPrefix(strings.TrimSpace(text), "{")
	if !ok {
		return nil, wrong
	}
	var out []label
	for {
		if rest = strings.TrimLeft(rest, ", "); rest == "}" {
			return out, nil
		}
		name, after, ok := strings.Cut(rest, "=")
		quoted, err := strconv.QuotedPrefix(strings.TrimLeft(after, " "))
		if !ok || err != nil {
			return nil, wrong
		}
		value, err := strconv.Unquote(quoted)
		if err != nil {
			return nil, wrong
		}
		out = append(out, label{strings.Trim(strings.TrimSpace(name), `"`), value})
		rest = strings.TrimLeft(after, " ")[len(quoted):]
	}
}
