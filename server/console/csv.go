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
}

// Schema implements pgwire.Output.
func (c *csvOutput) Schema(s record.Schema) error {
	c.columns = s
	h := c.w.Header()
	h.Set("Content-Type", "text/csv; charset=utf-8")
	h.Set("Content-Disposition", `attachment; filename="result.csv"`)
	h.Set("Cache-Control", "no-store")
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

// field writes a value. An empty text has quotes, which tell it from NULL. A text that a spreadsheet would take for a formula, and run,
// gets an apostrophe in front, which spreadsheets take for the sign of a text.
func (c *csvOutput) field(i int, value string, text bool) {
	if text && value != "" && strings.ContainsRune("=+-@\t\r\n", rune(value[0])) {
		value = "'" + value
	}
	if value == "" || strings.ContainsAny(value, "\",;\r\n\t") || value[0] == ' ' || value[len(value)-1] == ' ' {
		value = `"` + strings.ReplaceAll(value, `"`, `""`) + `"`
	}
	c.raw(i, value)
}

func (c *csvOutput) raw(i int, text string) {
	if i > 0 {
		c.out.WriteByte(',') // its errors come back with the line's end
	}
	c.out.WriteString(text)
}

// download sends the result of a text's last query.
func (h *worksheetHandler) download(w http.ResponseWriter, r *http.Request) {
	sheet, all := h.sheetOf(r)
	var last syntax.Statement
	for _, st := range all {
		if _, endless := st.(*syntax.Subscribe); !endless {
			last = st
		}
	}
	if !sheet.reading || last == nil {
		h.render.fail(w, r, http.StatusBadRequest, errNoDownload)
		return
	}
	session, err := h.sql.beginReadOnly(r.Context())
	if err != nil {
		h.render.fail(w, r, statusOf(err), err)
		return
	}
	defer session.Close()
	out := &csvOutput{w: w, out: bufio.NewWriterSize(w, 64<<10)}
	_, err = session.Execute(r.Context(), last, out)
	switch {
	case err != nil && out.columns == nil:
		h.render.fail(w, r, statusOf(err), err)
	case errors.Join(err, out.out.Flush()) != nil:
		panic(http.ErrAbortHandler) // the browser then reports an incomplete download
	}
}

var errNoDownload = fault.New(fault.Invalid, "there is no query result to download")
