package fileload

import (
	"archive/zip"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/infer"
	"github.com/millrace/millrace/record/xlsx"
)

// sheet reads the table of one worksheet.
type sheet struct {
	w      *walker
	source source
	book   *xlsx.Workbook
	xlsx.Sheet
}

// workbook reads the sheet that the user has named, or else the one that chooseSheet returns.
func (w *walker) workbook(s source, archive *zip.Reader) error {
	w.warnUnused(s, "xlsx")
	book, err := xlsx.Open(archive, xlsx.Limits{Strings: w.o.Memory / 2, Row: w.o.MaxRecord})
	if err != nil {
		return err
	}
	var visible []*sheet
	var names []string
	for _, candidate := range book.Sheets {
		sh := &sheet{w, s, book, candidate}
		if w.o.sheet != "" && strings.EqualFold(sh.Name, w.o.sheet) {
			return sh.read()
		}
		if names = append(names, fmt.Sprintf("%q", sh.Name)); !sh.Hidden {
			visible = append(visible, sh)
		}
	}
	if w.o.sheet != "" {
		return fmt.Errorf("the workbook has no sheet %q; its sheets are %s", w.o.sheet, listOf(names))
	}
	chosen, err := chooseSheet(visible[:min(len(visible), maxSearchedSheets)])
	switch {
	case err != nil:
		return err
	case chosen == nil && len(visible) > maxSearchedSheets:
		return fmt.Errorf("the first %d sheets are empty; specify %s", maxSearchedSheets, w.o.option("sheet", "NAME"))
	case chosen == nil:
		return nil
	case len(visible) > 1:
		w.warn(s, "of the sheets %s, only %q is read; specify %s for another one", listOf(names), chosen.Name, w.o.option("sheet", "NAME"))
	}
	return chosen.read()
}

// maxSearchedSheets bounds the search for a sheet with data. The sheets of a hostile workbook can all be the same large part.
const maxSearchedSheets = 5

// chooseSheet returns the first sheet with two rows of several cells, which a cover sheet lacks, or else the first one that is not empty.
func chooseSheet(sheets []*sheet) (chosen *sheet, err error) {
	for _, s := range sheets {
		wide := 0
		err := s.sample(func(cells []xlsx.Cell, _ int64) bool {
			if chosen == nil {
				chosen = s
			}
			if len(cells) > 1 {
				wide++
			}
			return wide < 2
		})
		if err != nil || wide == 2 {
			return s, err
		}
	}
	return chosen, nil
}

// sample calls f with the first rows after those that the user skips, until f returns false.
func (s *sheet) sample(f func(cells []xlsx.Cell, number int64) bool) error {
	rows, err := s.book.Rows(s.Sheet)
	if err != nil {
		return err
	}
	defer rows.Close()
	for n := 0; n < datafile.SampleRows; {
		cells, number, err := rows.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case number <= int64(s.w.o.rows.Skip):
		case !f(cells, number):
			return nil
		default:
			n++
		}
	}
	return nil
}

// findHeader returns the number of the row that names most of the stream's columns or, if those are not known, that looks like a header.
// It returns 0 for a sheet without rows.
func (s *sheet) findHeader() (int64, error) {
	var shapes []datafile.RowShape
	best, mostKnown, complete := int64(0), 0, false
	err := s.sample(func(cells []xlsx.Cell, number int64) bool {
		shape := datafile.RowShape{Line: number}
		known := 0
		for _, c := range cells {
			if shape.Add(c.Column, c.Text); s.w.columns.Find(strings.TrimSpace(string(c.Text))) >= 0 {
				known++
			}
		}
		if known > mostKnown && !complete { // after a complete header, a row with more names starts another table
			best, mostKnown, complete = number, known, known > 1 && known == cells[len(cells)-1].Column+1
		}
		if n := len(shapes); n > 0 && shapes[n-1].Line+1 < number {
			shapes = append(shapes, datafile.RowShape{Line: number - 1})
		}
		if !shape.Empty() {
			shapes = append(shapes, shape)
		}
		return true
	})
	switch {
	case err != nil || len(shapes) == 0:
		return 0, err
	case best > 0:
		return best, s.w.reviewLayout(s.source, datafile.LayoutAround(shapes, best), true)
	case s.w.columns != nil && !s.w.raw:
		return 0, fmt.Errorf("sheet %q: %w", s.Name, datafile.ErrNoHeader)
	}
	layout, err := datafile.FindHeaderRow(shapes, s.w.o.rows)
	if err != nil {
		return 0, s.w.adviseHeader(fmt.Errorf("row %d: %w", layout.Header, err))
	}
	return layout.Header, s.w.reviewLayout(s.source, layout, true)
}

func (s *sheet) read() (err error) {
	p := &part{at: infer.Position{Row: true}, hasHeader: true, headerLine: int64(s.w.o.rows.Skip)}
	names := slices.Clone(s.w.o.rows.Columns)
	if names == nil {
		if p.headerLine, err = s.findHeader(); err != nil || p.headerLine == 0 {
			return err
		}
		err = s.sample(func(cells []xlsx.Cell, number int64) bool {
			if number == p.headerLine {
				names = make([]string, cells[len(cells)-1].Column+1)
				for _, c := range cells {
					names[c.Column] = strings.TrimSpace(string(c.Text))
				}
			}
			return names == nil
		})
		if err != nil {
			return err
		}
	}
	p.setHeader(names)
	rows, err := s.book.Rows(s.Sheet)
	if err != nil {
		return err
	}
	defer rows.Close()
	p.read = func() error {
		for {
			cells, number, err := rows.Next()
			if err != nil {
				return err
			}
			if number > p.headerLine && s.take(p, cells, number) {
				return s.w.charge(p.own)
			}
		}
	}
	p.preview = func(f func()) error {
		return s.sample(func(cells []xlsx.Cell, number int64) bool {
			if number > p.headerLine && s.take(p, cells, number) {
				f()
			}
			return true
		})
	}
	return s.w.emit(s.source, p)
}

var sheetKinds = [...]infer.Kind{xlsx.Text: infer.Untyped, xlsx.Number: infer.Number, xlsx.Bool: infer.Bool, xlsx.Formula: infer.Null}

// take makes a row the part's current record. It returns false for a row that has only blanks.
func (s *sheet) take(p *part, cells []xlsx.Cell, number int64) (filled bool) {
	if width := cells[len(cells)-1].Column + 1; width > p.own {
		p.setHeader(append(p.names[:p.own], make([]string, width-p.own)...))
	}
	p.at.Line, p.sums, p.cells = number, false, append(p.cells[:0], make([]cell, p.own)...)
	for _, c := range cells {
		if c.Kind == xlsx.Formula {
			s.w.warn(s.source, "column %.100q has formulas whose results are not stored, so they are NULL; open the workbook in a spreadsheet program and save it", p.names[c.Column])
		}
		if !s.w.isNull(c.Text) {
			p.cells[c.Column] = cell{kind: sheetKinds[c.Kind], text: c.Text}
		}
		filled, p.sums = filled || !isBlank(c.Text), p.sums || c.Total
	}
	return filled
}
