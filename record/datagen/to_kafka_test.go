package datagen

import (
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/record/formats"
)

// TestToRecordBatch: Kafka's clients get the events that `millrace read` shows.
func TestToRecordBatch(t *testing.T) {
	def := testStream("bid")
	body, err := ToRecordBatch(def, formats.GeneratedPayload(70), formats.Meta{Partition: 1, BaseOffset: 500, TimeMicros: 9_999})
	if err != nil {
		t.Fatal(err)
	}
	if h, err := recordbatch.Check(body, false, 1<<20); err != nil || h.Count != 70 {
		t.Fatalf("%+v, %v", h, err)
	}
	it, err := recordbatch.Open(body, nil)
	if err != nil {
		t.Fatal(err)
	}
	lines, err := NewLines(def)
	if err != nil {
		t.Fatal(err)
	}
	for o := 0; it.Next(); o++ {
		if want := lines.Append(nil, 1, 500+ids.Offset(o)); string(it.Value) != string(want) || it.Timestamp != 9 || it.Key != nil {
			t.Errorf("record %d at %d: %s, wanted %s", o, it.Timestamp, it.Value, want)
		}
	}
}
