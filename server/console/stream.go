package console

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

const (
	// tailRows is how many records of a live tail are on the page.
	tailRows = 50
	// newRows is how many of them are new at a look, of which there are four a second: more nobody can read.
	newRows = 12
	// rateOver is the time over which a tail's rate is taken.
	rateOver = 2 * time.Second
	// deadRows is how many records that don't decode are shown.
	deadRows = 100
)

// streamPage is one stream or table, with what comes in.
type streamPage struct {
	*streamHeading
	Tail   tailed
	charts []Chart
}

// Charts implements charted.
func (p *streamPage) Charts() []Chart { return p.charts }

// tailed is the newest records.
type tailed struct {
	Stream, Where string
	Columns       record.Schema
	Rows          []Row // the newest first
	Rate          float64
	Shown         float64 // of Rate
	Looked        float64 // of Rate, where there is a condition
	Missing       int
	Error         string
	looks         []*Tailed // of the last rateOver
}

// add takes what came.
func (t *tailed) add(next *Tailed) {
	t.Columns, t.Missing = next.Columns, next.Missing
	for _, row := range next.Rows {
		t.Rows = append([]Row{row}, t.Rows[:min(len(t.Rows), tailRows-1)]...)
	}
	t.looks = append(t.looks, next)
	for len(t.looks) > 1 && next.At.Sub(t.looks[1].At) >= rateOver {
		t.looks = t.looks[1:]
	}
	seconds := next.At.Sub(t.looks[0].At).Seconds()
	if seconds <= 0 {
		return
	}
	t.Rate, t.Shown, t.Looked = 0, 0, 0
	for _, l := range t.looks[1:] {
		t.Rate += float64(l.Came) / seconds
		t.Shown += float64(len(l.Rows)) / seconds
		t.Looked += float64(min(l.Looked, l.Came)) / seconds
	}
}

// First tells whether there was one look only, which gives no rate.
func (t tailed) First() bool { return len(t.looks) < 2 }

// Partly tells whether more comes than is looked at.
func (t tailed) Partly() bool { return t.Where != "" && t.Looked < 0.99*t.Rate }

func (h *streamHandler) loadStream(r *http.Request) (any, error) {
	p, err := h.streamFigures(r)
	if err != nil {
		return nil, err
	}
	// The page includes the newest records, so that it is complete without the script.
	once := errors.New("once")
	err = h.reader.Tail(r.Context(), Tail{Stream: p.Name, Where: p.Tail.Where, First: tailRows, Rows: newRows}, func(t *Tailed) error {
		p.Tail.add(t)
		return once
	})
	if err != once {
		p.Tail.Error = err.Error()
	}
	return p, nil
}

func (h *streamHandler) streamFigures(r *http.Request) (*streamPage, error) {
	line, err := h.streamHeading(r, "Live")
	if err != nil {
		return nil, err
	}
	p := &streamPage{streamHeading: line, Tail: tailed{Stream: line.Name, Where: r.URL.Query().Get("where")}}
	p.charts, err = h.streamCharts(r.Context(), line.Name)
	return p, err
}

// streamCharts returns the charts of one stream.
func (h *streamHandler) streamCharts(ctx context.Context, name string) ([]Chart, error) {
	all, err := h.history.lastHour(ctx)
	if err != nil {
		return nil, err
	}
	times := timesOf(all)
	line := func(figure string) [][]*float64 {
		return [][]*float64{total(all, times, func(x *Series) bool { return x.Name == figure && x.Object == name }, sum)}
	}
	return []Chart{
		{ID: "records", Title: "Records appended", Unit: "rate", Names: []string{"records"}, At: times, Lines: line(figureRecords)},
		{ID: "bytes", Title: "Bytes appended", Unit: "byterate", Names: []string{"bytes"}, At: times, Lines: line(figureBytes)},
	}, nil
}

// followStream sends new records as they arrive, and the metrics once per refresh.
func (h *streamHandler) followStream(r *http.Request, shown *shown) error {
	e, tail := shown.e, tailed{Stream: r.PathValue("name"), Where: r.URL.Query().Get("where")}
	var figures time.Time
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	err := h.reader.Tail(ctx, Tail{Stream: tail.Stream, Where: tail.Where, First: tailRows, Rows: newRows}, func(t *Tailed) error {
		tail.add(t)
		if time.Since(figures) > refresh {
			figures = time.Now()
			data, err := h.streamFigures(r)
			if err != nil {
				return err
			}
			if err := errors.Join(shown.parts(data, "figures"), shown.charts(data)); err != nil {
				return err
			}
		}
		if err := shown.parts(&tail, "tail"); err != nil {
			return err
		}
		select {
		case <-e.turn.over:
			return errTurn
		default:
			return nil
		}
	})
	if err == errTurn || ctx.Err() != nil || fault.Retryable(err) {
		return err
	}
	// The filter is invalid or the stream was dropped. The event stream stays open, because a retry would not help.
	tail.Error = err.Error()
	if err := shown.parts(&tail, "tail"); err != nil {
		return err
	}
	return e.whenever(ctx, nil, func() error { return nil })
}

// deadPage is the dead letters of a stream, the newest first.
type deadPage struct {
	*streamHeading
	Rows []Row
}

// Partial reports whether the stream has dead letters that the page does not show.
func (p *deadPage) Partial() bool { return uint64(len(p.Rows)) < p.Dead }

func (h *streamHandler) loadDead(r *http.Request) (any, error) {
	heading, err := h.streamHeading(r, "Dead letters")
	if err != nil {
		return nil, err
	}
	if heading.Dead == 0 { // a search would read the whole log
		return &deadPage{heading, nil}, nil
	}
	rows, err := h.reader.Dead(r.Context(), heading.Name, deadRows, heading.Dead)
	return &deadPage{heading, rows}, err
}

// recordPage is one record, whole.
type recordPage struct {
	Stream     string
	Record     *millracev1.ReadRecord
	At         time.Time
	Key, Value string
	Binary     bool // Value is written in hexadecimal digits
}

func (h *streamHandler) loadRecord(r *http.Request) (any, error) {
	partition, perr := strconv.ParseUint(r.PathValue("partition"), 10, 32)
	offset, oerr := strconv.ParseUint(r.PathValue("offset"), 10, 64)
	if perr != nil || oerr != nil {
		return nil, fault.New(fault.NotFound, "a record's address needs a partition and an offset, such as /streams/%s/0/42", r.PathValue("name"))
	}
	rec, err := h.reader.Record(r.Context(), r.PathValue("name"), uint32(partition), offset)
	if err != nil {
		return nil, err
	}
	p := &recordPage{Stream: r.PathValue("name"), Record: rec, At: time.UnixMicro(rec.TimeUs), Value: string(rec.Value), Key: string(rec.Key)}
	if p.Binary = !utf8.Valid(rec.Value); p.Binary {
		p.Value = hexDump(rec.Value)
	} else {
		p.Value = indentJSON(p.Value)
	}
	return p, nil
}
