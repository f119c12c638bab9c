package upload

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// maxSeries is the most values of a column that become the lines of a chart, and maxLabels the most that become its bars.
	maxSeries, maxLabels = 6, 30
	// maxLabelBytes is the length above which a text is not a label.
	maxLabelBytes = 60
	// maxPoints bounds the rows of a suggested query, so that the worksheet shows them all.
	maxPoints = 400
	// labelColumns is the number of leading columns in which labels are looked for.
	labelColumns = 100

	day = 24 * time.Hour
)

// profile collects, in constant memory, what is needed to suggest a query and a watermark delay.
type profile struct {
	schema  record.Schema
	rows    int64
	columns []columnProfile
}

type columnProfile struct {
	values           int64
	earliest, latest int64           // of times, in microseconds
	disorder         int64           // the most by which a time is behind an earlier row's
	labels           map[string]bool // the distinct texts; nil once there are too many, or one is too long
}

func newProfile(schema record.Schema) *profile {
	p := &profile{schema: schema, columns: make([]columnProfile, len(schema))}
	for i := range p.columns[:min(len(schema), labelColumns)] {
		if schema[i].Type == record.Text {
			p.columns[i].labels = map[string]bool{}
		}
	}
	return p
}

func (p *profile) add(d *record.Delta) {
	p.rows += int64(d.N)
	for i := range p.columns {
		c, column := &p.columns[i], &d.Cols[i]
		for row := range d.N {
			if column.Null(row) {
				continue
			}
			switch c.values++; {
			case column.Type.IsInstant():
				c.addTime(column.Ints[row])
			case column.Type == record.Date:
				c.addTime(column.Ints[row] * day.Microseconds())
			case c.labels == nil || c.labels[string(column.At(row))]:
			case len(c.labels) == maxLabels || len(column.At(row)) > maxLabelBytes:
				c.labels = nil
			default:
				c.labels[string(column.At(row))] = true
			}
		}
	}
}

func (c *columnProfile) addTime(micros int64) {
	if c.values == 1 {
		c.earliest, c.latest = micros, micros
	}
	c.earliest, c.latest, c.disorder = min(c.earliest, micros), max(c.latest, micros), max(c.disorder, c.latest-micros)
}

// These patterns match whole words of a column's name.
var (
	notMeasured = regexp.MustCompile(`(?i)(^|_)(id|key|no|nr|number|code|zip|year|month|day|hour|lat|latitude|lon|lng|longitude|index|status)(_|$)`)
	additive    = regexp.MustCompile(`(?i)(^|_)(amount|revenue|sales|total|cost|profit|quantity|qty|units|count|orders|clicks|views|visits|bytes)(_|$)`)
)

// measure returns the aggregate to chart: the sum of an additive column, else the mean of another number, else the number of records.
func (p *profile) measure() string {
	mean := ""
	for i, f := range p.schema {
		switch {
		case f.Type != record.BigInt && f.Type != record.Numeric && f.Type != record.Double:
		case p.columns[i].values == 0 || notMeasured.MatchString(f.Name):
		case additive.MatchString(f.Name):
			return fmt.Sprintf("sum(%[1]s) AS %[1]s", syntax.NameText(f.Name))
		case mean == "":
			mean = fmt.Sprintf("avg(%s)::DOUBLE PRECISION AS %s", syntax.NameText(f.Name), syntax.NameText("mean_"+f.Name))
		}
	}
	if mean == "" {
		return "count(*) AS records"
	}
	return mean
}

// label returns the first text column with at least two and at most limit values, or -1.
func (p *profile) label(limit int) int {
	return slices.IndexFunc(p.columns, func(c columnProfile) bool { return len(c.labels) >= 2 && len(c.labels) <= limit })
}

// timeColumn returns the event time if it varies, else another time that does, or -1.
func (p *profile) timeColumn(eventTime string) int {
	varies := func(c columnProfile) bool { return c.latest > c.earliest }
	if i := p.schema.Index(eventTime); i >= 0 && varies(p.columns[i]) {
		return i
	}
	return slices.IndexFunc(p.columns, varies)
}

// bucket returns the finest unit of date_trunc that divides a column's period into at most limit parts.
func (p *profile) bucket(column int, limit int64) string {
	period := float64(p.columns[column].latest) - float64(p.columns[column].earliest)
	for _, unit := range []struct {
		name   string
		length time.Duration
	}{{"second", time.Second}, {"minute", time.Minute}, {"hour", time.Hour}, {"day", day}, {"week", 7 * day}, {"month", 30 * day}} {
		if period/float64(unit.length.Microseconds()) < float64(limit) && (unit.length >= day || p.schema[column].Type != record.Date) {
			return unit.name
		}
	}
	return "year"
}

// truncated returns the select item for the start of a time's bucket. Whole days are dates, because the chart would show midnight UTC in the
// browser's zone, which is the previous day west of Greenwich.
func truncated(f record.Field, unit string) string {
	name, cast := syntax.NameText(f.Name), ""
	if f.Type == record.Date && unit == "day" {
		return name
	}
	if f.Type != record.Timestamp && !slices.Contains([]string{"second", "minute", "hour"}, unit) {
		cast = "::DATE"
	}
	return fmt.Sprintf("date_trunc('%s', %s)%s AS %[2]s", unit, name, cast)
}

// query returns a query of the loaded rows that makes a useful chart: lines over time if there is a time, else bars.
func (p *profile) query(stream, eventTime string) string {
	name := func(column int) string { return syntax.NameText(p.schema[column].Name) }
	if t := p.timeColumn(eventTime); t >= 0 {
		items, groups, lines := []string{"", p.measure()}, "1", int64(1)
		if s := p.label(maxSeries); s >= 0 && p.rows >= 5*int64(len(p.columns[s].labels)) {
			items, groups, lines = slices.Insert(items, 1, name(s)), "1, 2", int64(len(p.columns[s].labels))
		}
		// The buckets should not outnumber the rows, or the lines would be mostly gaps.
		items[0] = truncated(p.schema[t], p.bucket(t, min(maxPoints, max(p.rows, 30))/lines))
		return fmt.Sprintf("SELECT %s\nFROM %s\nGROUP BY %s\nORDER BY %[3]s", strings.Join(items, ", "), stream, groups)
	}
	label := p.label(maxLabels)
	if label < 0 {
		label = slices.IndexFunc(p.schema, func(f record.Field) bool { return f.Type == record.Text })
	}
	if label < 0 {
		return fmt.Sprintf("SELECT %s\nFROM %s", p.measure(), stream)
	}
	return fmt.Sprintf("SELECT %s, %s\nFROM %s\nGROUP BY 1\nORDER BY 2 DESC NULLS LAST\nLIMIT 20", name(label), p.measure(), stream)
}
