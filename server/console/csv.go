package console

import (
	"bufio"
	"errors"
	"net/http"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// csvOutput writes a result as CSV while it comes: a download has all rows, however many, and takes no memory for them.
type csvOutput struct {
	w       http.ResponseWriter
	out     *bufio.Writer
	columns record.Schema
	buf     []byte

	delimiter byte // with a semicolon, numbers have a decimal comma
}

// byteOrderMark makes spreadsheets on Windows read a file as UTF-8.
const byteOrderMark = "\ufeff"

// Schema implements pgwire.Output.
func (c *csvOutput) Schema(s record.Schema) error {
	c.columns = s
	h := c.w.Header()
	h.Set("Content-Type", "text/csv; charset=utf-8")
	h.Set("Content-Disposition", `attachment; filename="result.csv"`)
	h.Set("Cache-Control", "no-store")
	c.out.WriteString(byteOrderMark) // its errors come back with the line's end
	for i, f := range s {
		c.field(i, f.Name, true)
	}
	_, err := c.out.WriteString("\r\n")
	return err
}

// Rows implements pgwire.Output.
func (c *csvOutput) Rows(d *record.Delta) error {
	for i := range d.N {
		for range d.Weight(i) {
			for j := range d.Cols {
				col := &d.Cols[j]
				if col.Null(i) {
					c.raw(j, "")
					continue
				}
				c.buf = record.AppendText(c.buf[:0], col, i)
				c.field(j, string(c.buf), !numeric(col.Type))
			}
			if _, err := c.out.WriteString("\r\n"); err != nil {
				return err
			}
		}
	}
	return nil
}

// Progress implements pgwire.Output.
func (c *csvOutput) Progress(ids.Tick) error { return nil }

// Notice implements pgwire.Output.
func (c *csvOutput) Notice(string, string) error { return nil }

// field writes a value. An empty text has quotes, which distinguish it from NULL.
func (c *csvOutput) field(i int, value string, text bool) {
	switch {
	case text:
		value = withoutFormulas(value, c.delimiter)
	case c.delimiter == ';':
		c.raw(i, strings.Replace(value, ".", ",", 1))
		return
	}
	if value == "" || strings.ContainsAny(value, "\",;\r\n\t") || value[0] == ' ' || value[len(value)-1] == ' ' {
		value = `"` + strings.ReplaceAll(value, `"`, `""`) + `"`
	}
	c.raw(i, value)
}

// withoutFormulas puts an apostrophe, which marks text in a spreadsheet, wherever a cell could begin with a formula. A spreadsheet that expects
// another delimiter ignores the field's quotes, so it also begins a cell after that delimiter and after a line break.
func withoutFormulas(text string, delimiter byte) string {
	if text != "" && strings.IndexByte("\t\r\n", text[0]) >= 0 {
		text = "'" + text
	}
	if !strings.ContainsAny(text, formulaStarts) {
		return text
	}
	var out strings.Builder
	for i := range len(text) {
		beginsCell := i == 0 || text[i-1] != delimiter && strings.IndexByte(",;\t\r\n", text[i-1]) >= 0
		if beginsCell && isFormula(text[i:]) {
			out.WriteByte('\'')
		}
		out.WriteByte(text[i])
	}
	return out.String()
}

const formulaStarts = "=+-@"

func isFormula(cell string) bool {
	cell = strings.TrimLeft(cell, `"`)
	return cell != "" && strings.IndexByte(formulaStarts, cell[0]) >= 0
}

func (c *csvOutput) raw(i int, text string) {
	if i > 0 {
		c.out.WriteByte(c.delimiter) // its errors come back with the line's end
	}
	c.out.WriteString(text)
}

// download sends the result of a text's last query.
func (h *worksheetHandler) download(w http.ResponseWriter, r *http.Request) {
	sheet, all := h.sheetOf(r)
	last := -1
	for i, st := range all {
		if _, endless := st.(*syntax.Subscribe); !endless {
			last = i
		}
	}
	if !sheet.reading || last < 0 {
		h.render.fail(w, r, http.StatusBadRequest, errNoDownload)
		return
	}
	session, err := h.sql.beginReadOnly(r.Context())
	if err != nil {
		h.render.fail(w, r, statusOf(err), err)
		return
	}
	defer session.Close()
	out := &csvOutput{w: w, out: bufio.NewWriterSize(w, 64<<10), delimiter: ','}
	if r.URL.Query().Get("delimiter") == "semicolon" {
		out.delimiter = ';'
	}
	if all, err = asTyped(session, sheet.Text); err == nil {
		_, err = session.Execute(r.Context(), all[last], out)
	}
	switch {
	case err != nil && out.columns == nil:
		h.render.fail(w, r, statusOf(err), err)
	case errors.Join(err, out.out.Flush()) != nil:
		panic(http.ErrAbortHandler) // the browser then reports an incomplete download
	}
}

var errNoDownload = fault.New(fault.Invalid, "there is no query result to download")
