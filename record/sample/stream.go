package sample

import (
	"slices"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/formats"
)

// DefaultStream receives metrics and answers PromQL, unless the client names another stream.
const DefaultStream = "metrics"

// The positions of the columns in autoschema.MetricsShape.
const (
	timeColumn = iota
	nameColumn
	valueColumn
	labelsColumn
	typeColumn
	unitColumn
	serviceColumn
	hostColumn
	resourceColumn
)

// Columns returns the names of the columns that FromRow reads, in order.
func Columns() (names []string) {
	for _, c := range autoschema.MetricsShape.Columns {
		names = append(names, c.Name)
	}
	return names
}

// IsStream reports whether a stream is a metrics stream: it has the standard columns, and decodes canonical records as they are written.
func IsStream(def *streamv1.Stream) bool {
	if len(def.GetColumns()) < len(autoschema.MetricsShape.Columns) || def.Format != formats.JSON || def.Log != 0 || def.Source != nil ||
		len(def.PrimaryKey) > 0 || def.WatermarkColumn != "" && def.WatermarkColumn != "time" ||
		slices.ContainsFunc(def.Columns, func(c *millracev1.Column) bool { return c.Computed != nil }) {
		return false
	}
	for _, want := range autoschema.MetricsShape.Columns {
		i := slices.IndexFunc(def.Columns, func(c *millracev1.Column) bool { return c.Name == want.Name })
		if i < 0 {
			return false
		}
		if typ, _ := record.ParseType(def.Columns[i].Type); typ != want.Type || def.Columns[i].Declared != "" {
			return false
		}
	}
	return true
}

// FromRow returns the parts of a row that has the Columns. The key refers to the row's memory. timed is false if the time is NULL or infinite.
func FromRow(rows *record.Delta, i int) (p Point, k Key, timed bool) {
	text := func(column int) []byte {
		if rows.Cols[column].Null(i) {
			return nil
		}
		return rows.Cols[column].At(i)
	}
	members := func(column int) []byte {
		if object := text(column); len(object) > 0 && object[0] == '{' {
			return object[1 : len(object)-1]
		}
		return nil
	}
	p = Point{Time: rows.Cols[timeColumn].Ints[i], Value: Stale()}
	if !rows.Cols[valueColumn].Null(i) {
		p.Value = rows.Cols[valueColumn].Floats[i]
	}
	return p, Key{
		Name: text(nameColumn), Labels: members(labelsColumn), Type: text(typeColumn), Unit: text(unitColumn),
		Service: text(serviceColumn), Host: text(hostColumn), Resource: members(resourceColumn),
	}, !rows.Cols[timeColumn].Null(i) && !record.IsInfinite(p.Time)
}
