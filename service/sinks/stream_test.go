package sinks

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// end is a Feed that only has a newest tick, and a Store that remembers what it was told.
type end struct {
	Feed
	Store
	saved Progress
}

func (*end) Newest(context.Context) (ids.Tick, error) { return 90, nil }

func (e *end) Save(_ context.Context, p Progress) error {
	e.saved = p
	return nil
}

// TestBeginStream: records that were deleted before the target had them are missed, also in a partition from which it hasn't had any.
func TestBeginStream(t *testing.T) {
	now := map[int64]Extent{0: {5, 20}, 1: {0, 0}, 2: {7, 7}}
	for _, c := range []struct {
		name, start string
		round       uint64
		was         Progress
		at          ids.Tick // that the target is at
		want        string
	}{
		{"the first time", "", 0, Progress{}, 0, "at 0, next map[0:5 1:0 2:7]"},
		{"going on", "", 0, Progress{Tick: 50, Offsets: map[int64]int64{0: 12, 1: 0, 2: 7}}, 50, "at 50, next map[0:12 1:0 2:7]"},
		{"missed", "", 0, Progress{Tick: 50, Offsets: map[int64]int64{0: 12, 1: 0, 2: 3}}, 50, "records 3 to 6 of partition 2"},
		{"missed before the first write", "", 0, Progress{Offsets: map[int64]int64{0: 0}}, 0, "records 0 to 4 of partition 0"},
		{"missed in an added partition", "", 0, Progress{Tick: 50, Offsets: map[int64]int64{0: 12, 1: 0}}, 50, "records 0 to 6 of partition 2"},
		{"an interrupted commit", "", 0, Progress{Tick: 50, Offsets: map[int64]int64{0: 12, 2: 7, partialSumKey: -4}}, 50, "at 50"},
		{"all again", Earliest, 1, Progress{Tick: 50, Offsets: map[int64]int64{0: 12, 2: 7}}, 50, "at 0, next map[0:5 1:0 2:7]"},
		{"what is left", Earliest, 1, Progress{Tick: 50, Offsets: map[int64]int64{0: 12, 2: 3}}, 50, "at 50, next map[0:12 1:0 2:7]"},
		{"what comes", Latest, 1, Progress{Tick: 50, Offsets: map[int64]int64{0: 12, 2: 3}}, 50, "at 90, next map[0:20 1:0 2:7]"},
	} {
		options, err := connect.ParseOptions(connect.SinkOptions, nil)
		if err != nil {
			t.Fatal(err)
		}
		e := &end{}
		s := &session{Writer: &Writer{Store: e}, progress: c.was, at: c.at, Work: &Work{
			Feed: e, Stream: true, Round: c.round, Start: c.start, Sink: connect.SinkSpec{Options: options}, Ends: func(context.Context) (map[int64]Extent, error) { return now, nil },
			Created: 10, Truncated: func() ids.Tick { return 10 },
		}}
		err = s.begin(t.Context())
		got := fmt.Sprintf("at %d, next %v", e.saved.Tick, e.saved.Offsets)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

func TestTruncateBeforeFirstSession(t *testing.T) {
	for _, c := range []struct {
		truncated ids.Tick
		round     uint64
		fails     bool
	}{{10, 0, false}, {11, 0, true}, {11, 1, false}} {
		options, err := connect.ParseOptions(connect.SinkOptions, nil)
		if err != nil {
			t.Fatal(err)
		}
		s := &session{Writer: &Writer{Store: &end{}}, Work: &Work{
			Stream: true, Created: 10, Round: c.round, Start: Earliest, Sink: connect.SinkSpec{Options: options}, Truncated: func() ids.Tick { return c.truncated },
			Ends: func(context.Context) (map[int64]Extent, error) { return map[int64]Extent{0: {5, 20}}, nil },
		}}
		if err := s.begin(t.Context()); (err != nil) != c.fails {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestExpiryBeforeFirstSession(t *testing.T) {
	for _, c := range []struct {
		outlived, warns bool
		start           int64
	}{{true, true, 5}, {true, false, 0}, {false, false, 5}} {
		s := &session{Writer: &Writer{}, Work: &Work{Outlived: c.outlived, Truncated: func() ids.Tick { return 0 }}}
		err := s.missed(map[int64]Extent{0: {0, 20}, 1: {c.start, 20}})
		if _, text, _, _ := s.health.Report(); err != nil || (text != "") != c.warns {
			t.Errorf("%+v: %q, %v", c, text, err)
		}
	}
}

func TestGapCheck(t *testing.T) {
	const row, position, removal = 1, 0, -1
	for _, c := range []struct {
		name    string
		changes [][3]int64 // weight, partition, offset
		want    string
	}{
		{"written before", [][3]int64{{removal, 0, 4}}, "<nil>"},
		{"received", [][3]int64{{row, 0, 5}, {position, 0, 6}, {removal, 0, 6}}, "<nil>"},
		{"a transaction after a later record", [][3]int64{{row, 0, 7}, {row, 0, 5}, {removal, 0, 7}}, "<nil>"},
		{"missed", [][3]int64{{row, 0, 5}, {removal, 0, 8}}, "records 6 to 8 of partition 0"},
		{"missed in an added partition", [][3]int64{{removal, 1, 0}}, "records 0 to 0 of partition 1"},
	} {
		check := gapCheck{newGathering(t.Context(), &Work{Stream: true}, 0, nil), map[int64]int64{0: 5}}
		var err error
		for i, change := range c.changes {
			d := &record.Delta{N: 1, Weights: change[:1]}
			for _, value := range change[1:] {
				column := record.NewColumn(record.BigInt, 1)
				column.AppendInt(value)
				d.Cols = append(d.Cols, column)
			}
			err = cmp.Or(err, check.Change(ids.Tick(i+1), d, true))
		}
		if got := fmt.Sprint(err); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}
