package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"html/template"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

const (
	timelineSlots = 400 // the resolution of a lane
	maxLanes      = 40
)

// timeline shows the result of a rehearsal: when each instance of an alert fired, or when rows began to differ.
type timeline struct {
	From, To time.Time
	Lanes    []*lane
	Omitted  int // events of further lanes
}

// lane is an instance in one version of an alert, or the added or removed rows of a view.
type lane struct {
	Label, Version string
	key            string     // of an instance, as JSON; different keys can have the same label
	periods        [][2]int64 // microseconds since the epoch; an instance that still fires has the end 0
	Bars           []laneBar
	Count          int
}

// laneBar is a part of a lane, in slots.
type laneBar struct {
	X, Width int
	from, to time.Time
}

// Title returns the bar's tooltip. A template would escape the times, because it treats every title element as that of a document.
func (b laneBar) Title() template.HTML {
	return "<title>" + moment(b.from) + " to " + moment(b.to) + "</title>"
}

// add takes rows of REHEARSE, whose columns are name, version, time, event, count, key and row.
func (t *timeline) add(d *record.Delta) {
	for i := range d.N {
		if d.Cols[2].Null(i) {
			continue
		}
		text := func(column int) string { return string(d.Cols[column].At(i)) }
		at, event, label, key := d.Cols[2].Ints[i], text(3), text(0)+": rows "+text(3), ""
		if event == plan.AlertFiring || event == plan.AlertResolved {
			label, key = instanceLabel(text(0), text(5)), text(5)
		}
		switch l := t.lane(label, key, text(1)); {
		case l == nil:
			t.Omitted++
		case event == plan.AlertFiring:
			l.periods = append(l.periods, [2]int64{at, 0})
		case event != plan.AlertResolved || len(l.periods) == 0:
			l.periods = append(l.periods, [2]int64{at, at})
		default:
			l.periods[len(l.periods)-1][1] = at
		}
	}
}

// instanceLabel names an instance of an alert by the fields of its key, which is a JSON object: "overflow: tank = north".
func instanceLabel(alert, key string) string {
	if fields := fieldsOf([]byte(key)); len(fields) > 0 {
		return alert + ": " + strings.Join(fields, ", ")
	}
	return alert
}

// fieldsOf returns "name = value" for each field of a JSON object, in their order. A nested object, such as the labels of a Prometheus
// rule, contributes its own fields.
func fieldsOf(object []byte) (fields []string) {
	in := json.NewDecoder(bytes.NewReader(object))
	if start, _ := in.Token(); start != json.Delim('{') {
		return nil
	}
	for in.More() {
		var value json.RawMessage
		name, err := in.Token()
		if err != nil || in.Decode(&value) != nil {
			break
		}
		if nested := fieldsOf(value); len(nested) > 0 {
			fields = append(fields, nested...)
			continue
		}
		text := "NULL"
		if json.Unmarshal(value, &text) != nil { // neither a string nor null
			text = string(value)
		}
		fields = append(fields, fmt.Sprintf("%s = %s", name, text))
	}
	return fields
}

func (t *timeline) lane(label, key, version string) *lane {
	if at := slices.IndexFunc(t.Lanes, func(l *lane) bool { return l.Label == label && l.key == key && l.Version == version }); at >= 0 {
		return t.Lanes[at]
	}
	if len(t.Lanes) == maxLanes {
		return nil
	}
	t.Lanes = append(t.Lanes, &lane{Label: label, key: key, Version: version})
	return t.Lanes[len(t.Lanes)-1]
}

// layOut computes the bars for a rehearsal that ended at a tick. Periods that share a slot become one bar.
func (t *timeline) layOut(end ids.Tick) {
	from, to := int64(end)-1, int64(end)
	for _, l := range t.Lanes {
		last := l.periods[len(l.periods)-1]
		from, to = min(from, l.periods[0][0]), max(to, last[0], last[1])
	}
	t.From, t.To = time.UnixMicro(from), time.UnixMicro(to)
	slot := func(at int64) int { return int(float64(at-from) / float64(to-from) * (timelineSlots - 1)) }
	for _, l := range t.Lanes {
		for _, p := range l.periods {
			if n := len(l.Bars); n == 0 || l.Bars[n-1].X+l.Bars[n-1].Width <= slot(p[0]) {
				l.Bars = append(l.Bars, laneBar{X: slot(p[0]), from: time.UnixMicro(p[0])})
			}
			b, ended := &l.Bars[len(l.Bars)-1], cmp.Or(p[1], to)
			b.Width, b.to = slot(ended)-b.X+1, time.UnixMicro(ended)
		}
		l.Count, l.periods = len(l.periods), nil
	}
	slices.SortFunc(t.Lanes, func(a, b *lane) int {
		return cmp.Or(cmp.Compare(a.Label, b.Label), cmp.Compare(a.key, b.key), cmp.Compare(a.Version, b.Version))
	})
}

// Slots returns the width of a lane.
func (*timeline) Slots() int { return timelineSlots }
