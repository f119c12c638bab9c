package console

import (
	"html/template"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/record"
)

// cellBytes is how much of a value pages show; a link leads to the whole.
const cellBytes = 2 << 10

// Row is a record or a result's row, as text.
type Row struct {
	Partition uint32
	Offset    uint64
	Time      time.Time // when it was appended
	Cells     []Cell
	Deleted   bool      // it deletes the row of a table that has its key
	Error     string    // why it doesn't decode; the only cell is then the record as it came
	Trace     *rowTrace // of a view's row; nil if it cannot be traced
}

// Cell is a value as text.
type Cell struct {
	Text string
	Null bool
	Cut  int // bytes that Text lacks
	// Brief is what pages show instead of Text, if that is a number with many decimals.
	Brief string
	Zoned bool // Text is a TIMESTAMPTZ

	Excerpt bool     // Text lacks the start of the value
	matches []extent // of a search, in Text
}

// Marked returns the text with its matches highlighted.
func (c Cell) Marked() template.HTML { return marked(c.Text, c.matches) }

// briefNumber shortens a number with more than eight decimals. It removes trailing zeros, and if that is not enough, replaces the decimals after the
// first four significant ones with an ellipsis. It returns "" for any other text.
func briefNumber(text string) string {
	const most, kept = 8, 4
	integer, fraction, _ := strings.Cut(text, ".")
	if len(fraction) <= most || strings.ContainsAny(fraction, "eE") {
		return ""
	}
	fraction = strings.TrimRight(fraction, "0")
	end := kept
	if strings.Trim(integer, "-0") == "" {
		end += len(fraction) - len(strings.TrimLeft(fraction, "0"))
	}
	if len(fraction) > max(most, end) {
		fraction = fraction[:end] + "…"
	}
	return strings.TrimSuffix(integer+"."+fraction, ".")
}

// TextCell is a cell of a text, cut to what pages show.
func TextCell(text string) Cell {
	if len(text) <= cellBytes {
		return Cell{Text: text}
	}
	end := cellBytes
	for end > 0 && !utf8.RuneStart(text[end]) {
		end--
	}
	return Cell{Text: text[:end], Cut: len(text) - end}
}

// Cells are the values of row i of d, from a column on.
func Cells(d *record.Delta, i, from int) []Cell {
	out := make([]Cell, len(d.Cols)-from)
	var buf []byte
	for c := range out {
		col := &d.Cols[from+c]
		if col.Null(i) {
			out[c].Null = true
			continue
		}
		if col.Type == record.Bytea && record.ReadsAsText(col.At(i)) {
			out[c] = TextCell(string(col.At(i)))
			continue
		}
		buf = record.AppendText(buf[:0], col, i)
		if out[c] = TextCell(string(buf)); numeric(col.Type) && out[c].Cut == 0 {
			out[c].Brief = briefNumber(out[c].Text)
		}
		out[c].Zoned = zoned(col.Type)
	}
	return out
}

// Tail asks for what comes into a stream or table.
type Tail struct {
	Stream string
	Where  string // a condition in SQL over its columns; empty: every record
	First  int    // rows in the first answer, at most
	Rows   int    // and in each later one
}

// Tailed is what came since the answer before; the first one has the newest records that there were.
type Tailed struct {
	At      time.Time
	Columns record.Schema
	Rows    []Row  // the newest last
	Came    uint64 // records that were appended
	Looked  uint64 // those of them that were looked at
	Matched uint64 // those of them that fulfil the condition
	Missing int    // partitions that don't answer
}
