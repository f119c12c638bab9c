package fileload

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/infer"
	"github.com/millrace/millrace/record/spelling"
)

// This file determines how the files for an existing stream spell dates and numbers. The first records usually show that nothing is ambiguous.
// Only a value that can be read in two ways costs an additional pass over the files.

// previewPart adds the first records of a part to the evidence, and finds out how the part uses quotes.
func (r *Reader) previewPart(p *part) error {
	bare, needless := false, false
	filled := make([]bool, len(r.columns))
	var failed error
	err := p.preview(func() {
		if ok, err := r.observe(p); !ok {
			failed = errors.Join(failed, err)
			return
		}
		for i, c := range p.cells[:p.own] {
			at := r.bound[i]
			if at >= 0 && c.kind != infer.Null {
				filled[at] = true
			}
			bare = bare || !c.quoted
			needless = needless || c.quoted && len(c.text) > 0 && at >= 0 && hasSpellings(r.columns[at].Type)
			r.rewrite = r.rewrite || at >= 0 && c.kind == infer.String && needsReading(r.columns[at].Type, c.text)
			if r.keys[i] == nil && c.kind != infer.Null && !isBlank(c.text) && !r.o.IgnoreUnknown {
				r.o.Warn(fmt.Sprintf("column %d of the file has no name and is ignored", i+1))
			}
		}
	})
	r.allQuoted, r.watchDates = needless && !bare, false
	for at, column := range r.columns {
		r.watchDates = r.watchDates || !filled[at] && spelling.IsTime(column.Type)
	}
	return errors.Join(err, failed)
}

// observe adds the current record of a part to the evidence. It returns false if the record has no cells.
func (r *Reader) observe(p *part) (bool, error) {
	if p.lines || p.split() != nil {
		return false, nil
	}
	if p.changed {
		if err := r.bind(p); err != nil {
			return false, err
		}
	}
	for i, c := range p.cells {
		if at := r.bound[i]; at >= 0 && (r.table == nil || !r.surveyed) && (c.kind == infer.Untyped || c.kind == infer.String && needsReading(r.columns[at].Type, c.text)) {
			r.evidence[at].Semicolons = r.evidence[at].Semicolons || p.semicolons
			r.evidence[at].ObserveAs(r.columns[at].Type, c.text, p.at)
		}
	}
	return true, nil
}

// needsReading reports whether a JSON string is a date or a number that a stream cannot decode without knowing the file's conventions.
func needsReading(t record.Type, text []byte) bool {
	return spelling.IsTime(t) && infer.NeedsOrder(text) || spelling.IsNumber(t) && bytes.IndexByte(text, ',') >= 0
}

// mayNeedOrder reports whether a JSON record has a string that starts like 01/02/2025. It is much faster than splitting the record.
func mayNeedOrder(object []byte) bool {
	for i := 0; i+3 < len(object); i++ {
		if object[i] == '"' && object[i+1]-'0' < 10 && (object[i+2] < '0' || object[i+3] < '0') && infer.NeedsOrder(object[i+1:]) {
			return true
		}
	}
	return false
}

// ambiguity is the error of files in which a date or a number can be read in two ways.
type ambiguity struct{ error }

// resolveSpelling sets the columns' readings from the evidence. If a value is in doubt, it first reads all files for a value that decides.
func (r *Reader) resolveSpelling(inDoubt bool) error {
	if r.canSurvey() && (inDoubt || infer.InDoubt(r.evidence, r.o.infer.Stated)) {
		if err := r.survey(); err != nil {
			return err
		}
	}
	readings, summary, err := infer.Readings(r.evidence, r.o.infer)
	for i, reading := range readings {
		r.columns[i].reading = reading
	}
	if err != nil {
		return ambiguity{fmt.Errorf("%w (nothing was sent)", err)}
	}
	if summary != "" {
		r.o.Warn(summary)
	}
	return nil
}

// adoptSpelling sets the columns' readings from an inference. That has found none for a column whose type the user has changed, so such a column
// costs another pass over the files.
func (r *Reader) adoptSpelling(t *Table) error {
	var changed []int
	for _, c := range t.Columns {
		switch i, ok := r.index[c.Name]; {
		case !ok:
		case r.columns[i].Type == c.inferred:
			r.columns[i].reading.Order, r.columns[i].reading.Decimal = c.reading.Order, c.reading.Decimal
		case hasSpellings(r.columns[i].Type):
			changed = append(changed, i)
		}
	}
	if len(changed) == 0 {
		return nil
	}
	r.surveyed = false
	err := r.survey()
	readings, _, _ := infer.Readings(r.evidence, r.o.infer) // each value that remains ambiguous is reported with its row
	for _, i := range changed {
		r.columns[i].reading = readings[i]
	}
	return err
}

func (r *Reader) canSurvey() bool { return !r.surveyed && !r.files[0].IsPipe() }

// survey adds all records to the evidence. It ends early at a file that cannot be read, which the main pass will report.
func (r *Reader) survey() error {
	twin := r.twin()
	r.surveyed = true
	for p, err := range r.walker(twin.o).parts(r.files) {
		for err == nil || isBadLine(err) {
			if err = p.next(); err == nil {
				_, err = twin.observe(p)
			}
		}
		if !errors.Is(err, io.EOF) {
			break
		}
	}
	return r.ctx.Err()
}
