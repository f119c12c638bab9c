package console

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/server/console/chart"
	"github.com/millrace/millrace/session/panels"
)

// maxBars bounds the bars of a histogram. A range that does not start at the edge of a bar has one more.
const maxBars = 120

// barWidth is the period that one bar covers.
type barWidth struct {
	micros int64
	text   string // an interval for SQL and for the page
}

// barWidthFor returns the narrowest round width with which maxBars bars cover a window.
func barWidthFor(w panels.Window) (width barWidth) {
	for _, unit := range []struct {
		name   string
		length time.Duration
		counts []int64
	}{
		{"millisecond", time.Millisecond, []int64{1, 10, 100}},
		{"second", time.Second, []int64{1, 5, 15, 30}},
		{"minute", time.Minute, []int64{1, 5, 15, 30}},
		{"hour", time.Hour, []int64{1, 3, 6, 12}},
		{"day", 24 * time.Hour, []int64{1, 7, 30, 365, 3650, 36500}}, // the last suffices for years with four digits
	} {
		for _, n := range unit.counts {
			width = barWidth{n * unit.length.Microseconds(), plural(int(n), unit.name, unit.name+"s")}
			if w.To-w.From <= maxBars*width.micros {
				return width
			}
		}
	}
	return width
}

// floor returns the start of the bar that contains a time. Bars are aligned to the Unix epoch.
func (b barWidth) floor(micros int64) int64 { return micros - (micros%b.micros+b.micros)%b.micros }

// binSQL returns the SQL expression that corresponds to floor.
func (b barWidth) binSQL(column string) string {
	return fmt.Sprintf("date_bin(%s, %s, %s)", sqlText(strings.ReplaceAll(b.text, ",", "")), column, sqlTime(utcMicros(0)))
}

func utcMicros(micros int64) time.Time { return time.UnixMicro(micros).UTC() }

// histogram is the number of records in each part of a time range.
type histogram struct {
	From, To time.Time
	Total    int
	Bars     []bar // ascending and without gaps
	width    barWidth
}

// bar is a part of a histogram. The first and the last bar are cut to the histogram's range.
type bar struct {
	From  time.Time
	Count int
	Link  string // the page that is narrowed to the bar
}

// newHistogram returns the histogram of a window. counts is keyed by the aligned start of each bar that has records.
func newHistogram(w panels.Window, width barWidth, counts map[int64]int64, link func(panels.Window) string) *histogram {
	h := &histogram{From: utcMicros(w.From), To: utcMicros(w.To), width: width}
	for start := width.floor(w.From); start < w.To; start += width.micros {
		part := panels.Window{From: max(start, w.From), To: min(start+width.micros, w.To)}
		h.Bars = append(h.Bars, bar{utcMicros(part.From), int(counts[start]), link(part)})
		h.Total += int(counts[start])
	}
	return h
}

// newest returns the shortest run of bars at the end of the histogram that contains n records, or else all of its records.
func (h *histogram) newest(n int) panels.Window {
	n = min(n, h.Total)
	i := len(h.Bars) - 1
	for ; n > h.Bars[i].Count; i-- {
		n -= h.Bars[i].Count
	}
	return panels.Window{From: h.Bars[i].From.UnixMicro(), To: h.To.UnixMicro()}
}

// Width returns the period of a bar as text.
func (h *histogram) Width() string { return h.width.text }

// JSON returns the data from which search.js draws the histogram.
func (h *histogram) JSON() (string, error) {
	var starts, counts chart.Values
	var links []string
	for _, b := range h.Bars {
		starts = append(starts, float64(h.width.floor(b.From.UnixMicro()))/1e6)
		counts, links = append(counts, float64(b.Count)), append(links, b.Link)
	}
	text, err := json.Marshal(map[string]any{
		"chart":    chart.Chart{Type: chart.Bar, Axis: &chart.Column{Name: "time", Kind: "instant"}, X: starts, Series: []chart.Series{{Name: "records", Values: counts}}},
		"binWidth": float64(h.width.micros) / 1e6,
		"links":    links,
	})
	return string(text), err
}
