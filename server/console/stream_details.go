package console

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/server/console/graph"
)

// streamHeading is what all pages of a stream or table share.
type streamHeading struct {
	streamLine
	Tabs      []tab
	MayInsert bool
}

func streamPath(name string) string { return "/streams/" + graph.PathOf(name) }

// streamHeading finds the stream that a request's path names, and marks one of its tabs.
func (h *streamHandler) streamHeading(r *http.Request, current string) (*streamHeading, error) {
	line, err := h.stream(r.Context(), r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	path := streamPath(line.Name)
	tabs := []tab{{Title: "Live", Path: path}}
	if !line.Table { // SQL reads a table's rows, not its log
		tabs = append(tabs, tab{Title: "Search", Path: path + "/search"}, tab{Title: "Seek", Path: path + "/seek"})
	}
	tabs = append(tabs, tab{Title: "Columns and retention", Path: path + "/columns"}, tab{Title: "Partitions", Path: path + "/partitions"},
		tab{Title: "Readers", Path: path + "/readers"}, tab{Title: "Dead letters", Path: path + "/dead"})
	appendable := line.Def.GetSource() == nil && line.Def.GetLog() == 0
	return &streamHeading{*line, selectTab(current, tabs), appendable && h.authorizer.Can(r.Context(), Insert, line.Name)}, nil
}

// streamListPage is a page of a stream that shows one listing.
type streamListPage struct {
	*listing
	Stream *streamHeading
}

// loadStreamList runs a statement that ends with the stream's name.
func (h *streamHandler) loadStreamList(r *http.Request, current, statement string) (*streamListPage, error) {
	var heading *streamHeading
	var g errgroup.Group // an unreachable node is waited for only once
	g.Go(func() (err error) { heading, err = h.streamHeading(r, current); return err })
	l, listErr := h.sql.list(r.Context(), statement+" "+sqlName(r.PathValue("name")))
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return &streamListPage{l.browse(r.URL.Query(), "page"), heading}, listErr
}

func (h *streamHandler) loadPartitions(r *http.Request) (any, error) {
	return h.loadStreamList(r, "Partitions", "SHOW PARTITIONS")
}

func (h *streamHandler) loadReaders(r *http.Request) (any, error) {
	p, err := h.loadStreamList(r, "Readers", "SHOW READERS")
	if err != nil {
		return nil, err
	}
	f, err := h.status.figures(r.Context())
	if err != nil {
		return nil, err
	}
	views := map[string]View{}
	for _, v := range f.Views {
		views[v.Name] = v
	}
	for _, row := range p.Rows {
		row["path"] = readerPath(row["kind"], row["name"])
		if v, ok := views[row["name"]]; ok && row["kind"] == "materialized view" {
			row["state"], row["mark"], row["behind"] = v.State, v.Mark(), v.Behind()
		}
	}
	return p, nil
}

// readerPath returns the page of an object in the result of SHOW READERS.
func readerPath(kind, name string) string {
	switch kind {
	case "consumer group":
		return "/groups/" + graph.PathOf(name)
	case "sink":
		return "/connectors?q=" + url.QueryEscape(name)
	case "queue":
		return queuePath(name)
	case "stream":
		return streamPath(name)
	}
	return "/views/" + graph.PathOf(name)
}

// columnsPage is a stream's columns and settings.
type columnsPage struct {
	*streamListPage
	Definition string // empty if the role may not see it
	MayAlter   bool
}

func (h *streamHandler) loadColumns(r *http.Request) (any, error) {
	list, err := h.loadStreamList(r, "Columns and retention", "DESCRIBE")
	if err != nil {
		return nil, err
	}
	ctx, st := r.Context(), list.Stream
	owner := h.authorizer.Can(ctx, Own, st.Name)
	p := &columnsPage{streamListPage: list, MayAlter: owner && !st.Table && st.Def.Log == 0}
	if owner || h.authorizer.Can(ctx, Select, st.Name) {
		definition, err := h.sql.list(ctx, "SHOW CREATE STREAM "+sqlName(st.Name))
		if err != nil {
			return nil, err
		}
		for _, row := range definition.Rows {
			p.Definition = row["create_sql"]
		}
	}
	return p, nil
}

// Retention returns the stream's retention as an interval, or nothing if it is unlimited.
func (st Stream) Retention() string {
	d := time.Duration(st.Def.RetentionUs) * time.Microsecond
	for _, unit := range []struct {
		length time.Duration
		name   string
	}{{24 * time.Hour, "day"}, {time.Hour, "hour"}, {time.Minute, "minute"}, {time.Second, "second"}, {time.Microsecond, "microsecond"}} {
		if d > 0 && d%unit.length == 0 {
			return strings.ReplaceAll(plural(int(d/unit.length), unit.name, unit.name+"s"), ",", "")
		}
	}
	return ""
}

func (h *streamHandler) setRetention(ctx context.Context, params url.Values) (*operation, error) {
	st, err := h.stream(ctx, params.Get("name"))
	if err != nil {
		return nil, err
	}
	size := ""
	if st.Def.RetentionBytes > 0 {
		size = strconv.FormatInt(st.Def.RetentionBytes, 10)
	}
	return &operation{
		Section: "streams", Title: "Change the retention of " + st.Name, Button: "Change retention", Destructive: true,
		About: "Records beyond either limit are deleted permanently.", Back: streamPath(st.Name) + "/columns", Done: "The retention was changed.",
		Fields: []formField{
			{Name: "time", Label: "Maximum age", Value: st.Retention(), Optional: true, Hint: "For example, 7 days. Leave this empty for no limit."},
			{Name: "size", Label: "Maximum size of each partition", Value: size, Optional: true, Hint: "For example, 10 GB. Leave this empty for no limit."},
		},
		statement: func(form url.Values) (string, error) {
			limit := func(field string) string {
				if text := strings.TrimSpace(form.Get(field)); text != "" {
					return sqlText(text)
				}
				return "0"
			}
			return "ALTER STREAM " + sqlName(st.Name) + " SET (retention = " + limit("time") + ", retention_bytes = " + limit("size") + ")", nil
		},
	}, nil
}

func (h *streamHandler) produce(ctx context.Context, params url.Values) (*operation, error) {
	st, err := h.stream(ctx, params.Get("name"))
	if err != nil {
		return nil, err
	}
	op := &operation{
		Section: "streams", Title: "Produce a record to " + st.Name, Button: "Produce record", Back: streamPath(st.Name), Done: "The record was appended.",
		About: "Enter each value without quotes. An empty field gets the column's default, or NULL. Views, sinks and consumers will see the record.",
	}
	if st.Table {
		op.Title, op.Button, op.Done = "Insert a row into "+st.Name, "Insert row", "The row was inserted."
	}
	columns, err := h.sql.collect(ctx, "DESCRIBE "+sqlName(st.Name))
	if err != nil {
		return nil, err
	}
	for _, c := range columns.Rows {
		op.Fields = append(op.Fields, formField{Name: columnField + c["column"], Label: c["column"], Hint: c["type"], Optional: true, Zoned: st.zonedField(c["column"]) != nil})
	}
	op.statement = func(form url.Values) (string, error) { return insertStatement(st.Stream, columns.Rows, form) }
	return op, nil
}

// zonedField returns a column of the stream if its type is TIMESTAMPTZ or an array of that, and otherwise nil.
func (st Stream) zonedField(name string) *record.Field {
	for _, c := range st.Def.GetColumns() {
		if t, _ := record.ParseType(c.Type); c.Name == name && t.Elem() == record.TimestampTZ {
			return &record.Field{Name: name, Type: t}
		}
	}
	return nil
}

// inZone rewrites a value that was typed in a time zone, so that it means the same in every session. It leaves an invalid one for the statement to
// report.
func inZone(field record.Field, text, zoneName string) (string, error) {
	zone, err := zoneNamed(zoneName)
	if err != nil {
		return "", err
	}
	if v, err := (&record.Locale{Clocks: zone}).Parse(field, text); err == nil {
		text = string(record.AppendTextValue(nil, v))
	}
	return text, nil
}

// columnField is the prefix that separates the fields for columns from the other fields of a form.
const columnField = "column."

func insertStatement(st Stream, columns []entry, form url.Values) (string, error) {
	var names, values []string
	for _, c := range columns {
		text := form.Get(columnField + c["column"])
		if text == "" {
			continue
		}
		if field := st.zonedField(c["column"]); field != nil {
			var err error
			if text, err = inZone(*field, text, form.Get("zone_name")); err != nil {
				return "", err
			}
		}
		value := sqlText(text)
		if st.Def.Format == formats.Raw { // as a bytea literal, backslashes would be escapes
			value = "convert_to(" + value + ", 'UTF8')"
		}
		names, values = append(names, sqlName(c["column"])), append(values, value)
	}
	if len(names) == 0 {
		return "", fault.New(fault.Invalid, "all fields are empty; enter at least one value")
	}
	return "INSERT INTO " + sqlName(st.Name) + " (" + strings.Join(names, ", ") + ") VALUES (" + strings.Join(values, ", ") + ")", nil
}
