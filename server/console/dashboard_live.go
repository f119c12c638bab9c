package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/server/console/chart"
	"github.com/millrace/millrace/session/panels"
	"github.com/millrace/millrace/sql/deparse"
)

// dashboardPoll is how soon an open dashboard notices an edit or a revoked privilege, however long its refresh interval is.
const dashboardPoll = time.Second

// panelDisplay implements panels.Display with package chart.
type panelDisplay struct{}

// TimeAxis implements panels.Display. The additional row tells the chart that older ones were left out.
func (panelDisplay) TimeAxis(options map[string]string, columns record.Schema) (column, limit int) {
	return chart.TimeAxis(options["type"], columns), chart.MaxRows + 1
}

// Begin implements panels.Display.
func (panelDisplay) Begin(options map[string]string, columns record.Schema, rows *deparse.RowSelector) panels.Renderer {
	b := chart.NewBuilder(options["type"], columns)
	b.NewestFirst = chart.TimeAxis(options["type"], columns) >= 0
	if rows != nil {
		b.Link = func(columns []record.Column, row int) string { return traceOf(rows, columns, row).Link() }
	}
	return b
}

// boardHeader is the part of a frame event that concerns all panels. Times are in milliseconds.
type boardHeader struct {
	Tick      int64        `json:"tick,string"`
	Age       int64        `json:"age"` // of the tick by the node's clock, because the browser's may be wrong
	Interval  int64        `json:"interval"`
	Queries   int          `json:"queries"`
	Costliest string       `json:"costliest,omitempty"`
	From      *int64       `json:"from,omitempty"`
	To        *int64       `json:"to,omitempty"`
	Layout    *boardLayout `json:"layout,omitempty"` // if the definition may have changed
}

type boardLayout struct {
	Title  string        `json:"title"`
	Panels []panelLayout `json:"panels"`
}

type panelLayout struct {
	Name    string            `json:"name"`
	Query   string            `json:"query"`
	Options map[string]string `json:"options"`
}

// boardSender sends frames to one browser. A frame is a single event, so the browser never shows panels of different ticks.
type boardSender struct {
	e       *events
	board   *panels.Board
	frame   *panels.Frame
	failure string
	buf     bytes.Buffer
}

// followDashboard sends a dashboard's frames. The browser closes the stream while its tab is hidden.
func (h *dashboardHandler) followDashboard(r *http.Request, shown *shown) error {
	ctx, e := r.Context(), shown.e
	selected, err := parseTimeRange(r.URL.Query())
	if err != nil {
		return err
	}
	viewer, err := h.backend.ViewDashboard(ctx, &h.hub, r.PathValue("name"), selected)
	if err != nil {
		return err
	}
	defer viewer.Close()
	to := &boardSender{e: e}
	for {
		if _, err := h.backend.Who(ctx); err != nil { // the login has expired
			return cmp.Or(to.fail(err), err)
		}
		pause := dashboardPoll
		board, frame, err := viewer.Current(ctx)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			err = to.fail(err)
		default:
			err = to.send(board, frame)
			pause = min(pause, time.Until(frame.Due))
		}
		if err != nil {
			return err
		}
		if _, err := e.wait(ctx, pause, nil); err != nil {
			return err
		}
	}
}

// fail tells the browser to replace the panels with an error.
func (to *boardSender) fail(err error) error {
	if to.failure == err.Error() {
		return nil
	}
	to.board, to.frame, to.failure = nil, nil, err.Error()
	return to.e.send("unavailable", "", sentence(to.failure))
}

// send sends a frame that the browser does not have. The list of panels has null for each result that is unchanged.
func (to *boardSender) send(board *panels.Board, frame *panels.Frame) error {
	if board == to.board && frame == to.frame {
		return nil
	}
	header := boardHeaderOf(frame)
	if to.board == nil || !sameLayout(to.board, board) {
		header.Layout = &boardLayout{Title: (&dashboardPage{Board: board}).Title(), Panels: []panelLayout{}}
		for _, p := range board.Panels {
			header.Layout.Panels = append(header.Layout.Panels, panelLayout(p))
		}
	}
	text, err := json.Marshal(header)
	if err != nil {
		return err
	}
	// The charts are already JSON, which the encoder would parse again for every viewer.
	to.buf.Reset()
	fmt.Fprintf(&to.buf, "event: frame\ndata: %s,\"panels\":[", bytes.TrimSuffix(text, []byte("}")))
	for i, r := range frame.Results {
		if i > 0 {
			to.buf.WriteByte(',')
		}
		switch {
		case r.Err != nil:
			message, _ := json.Marshal(sentence(r.Err.Error())) // a string cannot fail
			fmt.Fprintf(&to.buf, `{"error":%s}`, message)
		case header.Layout == nil && bytes.Equal(r.Data, to.frame.Results[i].Data):
			to.buf.WriteString("null")
		default:
			fmt.Fprintf(&to.buf, `{"ranged":%t,"chart":%s}`, r.Ranged, r.Data)
		}
	}
	to.buf.WriteString("]}\n\n")
	to.board, to.frame, to.failure = board, frame, ""
	return to.e.write(to.buf.Bytes())
}

func sameLayout(a, b *panels.Board) bool {
	return a == b || a.Options["title"] == b.Options["title"] && slices.EqualFunc(a.Panels, b.Panels, func(p, q panels.Panel) bool {
		return p.Name == q.Name && p.Query == q.Query && maps.Equal(p.Options, q.Options)
	})
}

func boardHeaderOf(frame *panels.Frame) boardHeader {
	h := boardHeader{
		Tick: int64(frame.Tick), Age: max(0, time.Since(time.UnixMicro(int64(frame.Tick))).Milliseconds()),
		Interval: frame.Interval.Milliseconds(), Queries: frame.Queries, Costliest: frame.Costliest,
	}
	if from := frame.Window.From / 1000; frame.Window.From != panels.AllTime.From {
		h.From = &from
	}
	if to := frame.Window.To / 1000; frame.Window.To != panels.AllTime.To {
		h.To = &to
	}
	return h
}
