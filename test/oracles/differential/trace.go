package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
)

// tracedRows is how many rows of each view are traced.
const tracedRows = 3

// trace is the result of a TRACE statement.
type trace struct {
	statement string
	rows      [][]string
	warnings  string
}

func (d *deployed) trace(statement string) (*trace, error) {
	ctx, cancel := context.WithTimeout(d.ctx, patience)
	defer cancel()
	rows, err := d.p.any.Query(ctx, statement)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", statement, err)
	}
	defer rows.Close()
	t := &trace{statement: statement}
	for rows.Next() {
		t.rows = append(t.rows, cells(rows.Values()))
	}
	if t.warnings = strings.Join(rows.Notices(), "; "); rows.Err() != nil {
		return nil, fmt.Errorf("%s: %w", statement, rows.Err())
	}
	return t, nil
}

// approximate reports whether a trace has warned that it may have the wrong records.
func (t *trace) approximate() bool {
	return strings.Contains(t.warnings, "may be") || strings.Contains(t.warnings, "incomplete")
}

// traces checks TRACE in both directions for all views, after the last step. It returns only errors of PostgreSQL's connection.
func (r *runner) traces(d *deployed) error {
	for i := range r.c.Views {
		v := &r.c.Views[i]
		if r.shapes[v.Name] == nil || r.gone[v.Name] {
			continue
		}
		detail, err := r.traceRows(d, v)
		if detail == "" && err == nil {
			detail = r.followRecords(d, v)
		}
		if _, refused := refusal(err); err != nil && !refused {
			return err
		}
		if detail != "" {
			r.differ(v, "traced", r.step, detail)
		}
	}
	return nil
}

// traceRows checks that PostgreSQL computes some rows of a view from their traced records alone.
func (r *runner) traceRows(d *deployed, v *View) (difference string, err error) {
	schema, _, err := ask(d.p.any, "SELECT * FROM "+v.Name+" LIMIT 0")
	var rows [][]string
	if err == nil {
		_, rows, err = ask(d.p.any, fmt.Sprintf("SELECT *, %s FROM %s", rowText(schema), v.Name))
	}
	if err != nil {
		return "failed: " + err.Error(), nil
	}
	shape := r.shapes[v.Name]
	for _, at := range d.rng.Perm(len(rows))[:min(len(rows), tracedRows)] {
		row, text := rows[at][:len(schema)], rows[at][len(schema)]
		t, err := d.trace(fmt.Sprintf("TRACE %s WHERE %s = %s", v.Name, rowText(schema), quote(text)))
		if err != nil {
			return "failed: " + err.Error(), nil
		}
		if t.approximate() {
			r.out.traces["approximate"]++
			continue
		}
		computed, err := r.o.readOnly(v, t)
		if err != nil {
			return "", err
		}
		want, err := shape.canonical([][]string{row})
		if err == nil {
			computed, err = shape.canonical(computed)
		}
		if err != nil {
			return "failed: " + err.Error(), nil
		}
		if !slices.ContainsFunc(computed, func(got []string) bool { return shape.equal([][]string{got}, want) }) {
			return fmt.Sprintf("%s\n  returns %v (%s)\n  from which PostgreSQL computes %v", t.statement, t.rows, t.warnings, shape.texts(computed)), nil
		}
		if r.out.traces["rows"]++; t.warnings != "" {
			r.out.traces["supersets"]++
		}
	}
	return "", nil
}

// rowText returns an expression that tells the rows of a view apart.
func rowText(schema record.Schema) string {
	var parts []string
	for _, f := range schema {
		parts = append(parts, fmt.Sprintf(`coalesce('=' || %q::text, '-')`, f.Name))
	}
	return strings.Join(parts, " || ")
}

// readOnly reads a view after all records have been deleted that are not in a trace.
func (o *oracle) readOnly(v *View, t *trace) (rows [][]string, err error) {
	statements := []string{"SAVEPOINT traced"}
	for i := range o.c.Objects {
		object, kept := &o.c.Objects[i], []string{"false"}
		for _, row := range t.rows {
			if row[0] != object.Name {
				continue
			}
			if !object.Table {
				kept = append(kept, fmt.Sprintf("_partition = %s AND _offset = %s", row[1], row[2]))
				continue
			}
			var fields map[string]json.RawMessage
			if err := json.Unmarshal([]byte(row[3]), &fields); err != nil {
				return nil, err
			}
			var key []string
			for _, name := range object.PrimaryKey {
				key = append(key, fmt.Sprintf("to_jsonb(%s) = %s", name, quote(string(fields[name]))))
			}
			kept = append(kept, strings.Join(key, " AND "))
		}
		statements = append(statements, fmt.Sprintf("DELETE FROM %s WHERE NOT (%s)", object.Name, strings.Join(kept, " OR ")))
	}
	if err := o.exec(strings.Join(statements, "; ")); err != nil {
		return nil, errors.New(err.Error()) // this is no refusal of the view's query
	}
	rows, err = o.read(v)
	return rows, errors.Join(err, o.exec("ROLLBACK TO traced"))
}

// followRecords checks that each record has a fate, and that the included ones are those behind the view's rows.
func (r *runner) followRecords(d *deployed, v *View) (difference string) {
	all, err := d.trace("TRACE " + v.Name)
	if err != nil {
		return "failed: " + err.Error()
	}
	behind := map[string]bool{}
	for _, row := range all.rows {
		behind[strings.Join(row, " ")] = true
	}
	for i := range r.c.Objects {
		name := r.c.Objects[i].Name
		t, err := d.trace(fmt.Sprintf("TRACE %s TO %s LIMIT 10000", name, v.Name))
		if err != nil && strings.Contains(err.Error(), "does not depend on") {
			continue
		}
		var records [][]string
		if err == nil {
			_, records, err = ask(d.p.any, "SELECT 1 FROM "+name)
		}
		if err != nil {
			return "failed: " + err.Error()
		}
		followed := map[string]bool{}
		for _, row := range t.rows {
			id, outcome, step := strings.Join(row[:4], " "), row[4], row[6]
			followed[id] = true
			switch r.out.traces[strings.TrimSuffix(outcome+" "+step, " "+null)]++; {
			case all.approximate() || t.approximate():
			case outcome == "unknown" && step != "recursion", outcome == "included" && !behind[id]:
				return fmt.Sprintf("%s\n  returns %v, but %s does not return that record", t.statement, row, all.statement)
			case outcome == "dropped" && behind[id] && all.warnings == "" && step != "set operation" && !r.hasSessions(v):
				return fmt.Sprintf("%s\n  returns %v, but %s returns that record", t.statement, row, all.statement)
			}
		}
		if len(followed) != len(records) {
			return fmt.Sprintf("%s\n  returns %d of %d records", t.statement, len(followed), len(records))
		}
	}
	return ""
}

// hasSessions reports whether a view depends on session windows, whose bounds also depend on the records that a later step drops.
func (r *runner) hasSessions(v *View) bool {
	return strings.Contains(v.SQL, "SESSION(") || slices.ContainsFunc(v.uses, func(name string) bool {
		u := r.c.view(name)
		return u != nil && u != v && r.hasSessions(u)
	})
}
