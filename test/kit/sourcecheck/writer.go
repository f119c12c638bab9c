package sourcecheck

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// Writer writes chosen rows through the sink of a message broker's connector. The rows have the text columns a, b and v, and the key (a, b).
type Writer struct {
	Sink connect.Sink
	t    *testing.T
	tick uint64
}

// OpenWriter opens a sink that is closed when the test ends.
func OpenWriter(t *testing.T, connector *connect.Connector, id string, given map[string]string) *Writer {
	t.Helper()
	options, err := connect.ParseOptions(slices.Concat(connector.Connection, connector.Sink, connect.SinkOptions), given)
	if err != nil {
		t.Fatal(err)
	}
	columns := record.Schema{{Name: "a", Type: record.Text}, {Name: "b", Type: record.Text}, {Name: "v", Type: record.Text}}
	sink, err := connector.OpenSink(t.Context(), connect.SinkSpec{
		ID: id, Name: "rows", Epoch: 1, Options: options, Columns: columns, Key: []int{0, 1}, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = sink.Close() })
	if _, _, err := sink.Position(t.Context()); err != nil {
		t.Fatal(err)
	}
	return &Writer{Sink: sink, t: t}
}

// Write commits changes, "a,b,v" for a row and "a,b" for a deletion, which must come first. It returns the column a of those that the sink refuses.
func (w *Writer) Write(changes ...string) (refused []string) {
	w.t.Helper()
	w.tick++
	commit := &connect.Commit{Tick: w.tick, Previous: w.tick - 1}
	commit.Changes = func(yield func(*connect.Change, error) bool) {
		for i, text := range changes {
			fields := strings.Split(text, ",")
			c := connect.Change{Delete: len(fields) == 2, Tick: w.tick, Number: uint64(i), Row: make([]record.Value, 3)}
			c.Row[2] = record.Value{Type: record.Text, Null: true}
			for k, field := range fields {
				c.Row[k] = record.Value{Type: record.Text, Bytes: []byte(field)}
			}
			if !yield(&c, nil) {
				return
			}
		}
	}
	commit.Refuse = func(c *connect.Change, _ error) error {
		refused = append(refused, string(c.Row[0].Bytes))
		return nil
	}
	if err := w.Sink.Write(w.t.Context(), commit); err != nil {
		w.t.Fatal(err)
	}
	return refused
}
