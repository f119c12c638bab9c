package formats

import (
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

const (
	second = int64(record.MicrosPerSecond)
	// now is the tick of most records: 2025-06-01 00:00 UTC.
	now = 1748736000 * second
)

func gauges(maxAhead int64) *streamv1.Stream {
	return &streamv1.Stream{
		Name: "gauges", Format: JSON, WatermarkColumn: "at", WatermarkDelayUs: second, MaxAheadUs: maxAhead,
		Columns: []*millracev1.Column{{Name: "at", Type: "timestamptz"}},
	}
}

// decodeTimes decodes a batch of records with event times, and returns why those that are dead are so.
func decodeTimes(t *testing.T, d *Decoder, schema uint32, tick int64, times ...int64) (rows *record.Delta, dead []string) {
	t.Helper()
	var b BatchBuilder
	b.Reset()
	for _, at := range times {
		b.Add(nil, false, []byte(`{"at":"`+string(record.AppendTimestamp(nil, at))+`"}`))
	}
	rows = record.NewDelta(d.Schema(), 0)
	err := d.Decode(b.Payload(), Meta{Tick: ids.Tick(tick), Schema: schema}, rows, func(_ ids.Offset, _ []byte, _ bool, _ []byte, err error) {
		dead = append(dead, err.Error())
	})
	if err != nil {
		t.Fatal(err)
	}
	return rows, dead
}

// TestImpossibleTime sends records of clocks that are wrong: those beyond the bound are dead, and no other one comes behind the watermark for them.
func TestImpossibleTime(t *testing.T) {
	const hour = 3600 * second
	for _, c := range []struct {
		at   int64
		dead string // a part of why; empty: it counts
	}{
		{at: now},
		{at: now + hour},
		{at: now + hour + 1, dead: "1h0m0s ahead of the record's arrival at 2025-06-01 00:00:00+00, more than the stream's max_ahead of 1h0m0s"},
		{at: now - 50*365*24*hour},
		{at: 0},
		{at: -1},
		{at: record.MinTimestamp},
		{at: 2147483647 * second, dead: "the event time 2038-01-19 03:14:07+00 is 12 years ahead"},
		{at: now * 1000, dead: "it would be 2025-06-01 00:00:00+00 in a unit 1000 times smaller"},
		{at: record.MaxTimestamp, dead: "years ahead"},
		{at: record.Infinity, dead: "cannot be infinite"},
		{at: record.MinusInfinity, dead: "cannot be infinite"},
	} {
		d, err := NewDecoder(gauges(hour), []string{"_watermark"})
		if err != nil {
			t.Fatal(err)
		}
		rows, dead := decodeTimes(t, d, 0, now, now, c.at, now)
		if c.dead == "" {
			if len(dead) > 0 || rows.N != 3 || d.MaxEventTime != max(now, min(c.at, now+second)) {
				t.Errorf("%d: dead %v, %d rows, highest time %d", c.at, dead, rows.N, d.MaxEventTime)
			}
			continue
		}
		if len(dead) != 1 || !strings.Contains(dead[0], c.dead) || rows.N != 2 {
			t.Errorf("%d: dead %v, want %q; %d rows", c.at, dead, c.dead, rows.N)
		}
		if w := rows.Cols[0].Ints[1]; w != now-second || d.MaxEventTime != now {
			t.Errorf("%d moved the watermark to %d, the highest time to %d", c.at, w, d.MaxEventTime)
		}
	}
}

// TestMaxAheadOfSchema changes the bound of a stream that has had none. What was a record stays one, whoever reads it, but readers that came since
// have a watermark without it.
func TestMaxAheadOfSchema(t *testing.T) {
	old := gauges(0)
	def, err := NewSchema(old, func(s *millracev1.Schema) error {
		s.MaxAheadUs, s.CreatedTick = 60*second, 500
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if def, err = NewSchema(def, func(s *millracev1.Schema) error { // a column that comes later has no tick
		s.Columns = append(s.Columns, &millracev1.Column{Name: "n", Type: "bigint"})
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	wrong := 2147483647 * second
	for _, c := range []struct {
		reader  *streamv1.Stream
		highest int64
	}{{SchemaAsOf(def, 499), wrong}, {SchemaAsOf(def, 500), now}} {
		d, err := NewDecoder(c.reader, []string{"at"})
		if err != nil {
			t.Fatal(err)
		}
		before, dead := decodeTimes(t, d, 0, now, now, wrong)
		if before.N != 2 || len(dead) > 0 || d.MaxEventTime != c.highest {
			t.Errorf("schema %d reads %d old records, dead %v, highest time %d, not %d", c.reader.Schema, before.N, dead, d.MaxEventTime, c.highest)
		}
		after, dead := decodeTimes(t, d, 1, now, now, wrong)
		if after.N != 1 || len(dead) != 1 {
			t.Errorf("schema %d reads %d new records, dead %v", c.reader.Schema, after.N, dead)
		}
	}
}

// TestEncodeImpossibleTime refuses a row whose record would be dead.
func TestEncodeImpossibleTime(t *testing.T) {
	e, err := NewEncoder(gauges(60 * second))
	if err != nil {
		t.Fatal(err)
	}
	row := record.NewDelta(record.Schema{{Name: "at", Type: record.TimestampTZ}}, 1)
	row.Cols[0].AppendInt(now + 61*second)
	row.N = 1
	if _, err := e.Encode(nil, row, 0); err != nil {
		t.Errorf("without a tick: %v", err)
	}
	e.Tick = ids.Tick(now)
	if _, err := e.Encode(nil, row, 0); err == nil || !strings.Contains(err.Error(), "max_ahead") {
		t.Errorf("at tick %s: %v", strconv.FormatInt(now, 10), err)
	}
	e.Tick += ids.Tick(second)
	if _, err := e.Encode(nil, row, 0); err != nil {
		t.Errorf("a second later: %v", err)
	}
}
