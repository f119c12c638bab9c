package fileload

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/record/infer"
)

// A row of totals makes every sum over its file wrong. A row is known to be one if it has a formula that adds up its column, or if it has both a
// label and the sums of the other rows. A row with only a label may be data, so it is loaded with a warning. Only the user can omit a row.

// totalsMode says what happens to rows of totals.
type totalsMode uint8

const (
	refuseTotals totalsMode = iota // a known row of totals is an error for all files
	rejectTotals                   // it is an invalid line; this replaces refuseTotals for a pipe, whose earlier rows have been sent
	keepTotals
	skipTotals // the rows with only a label are omitted too
)

var totalsModes = map[string]totalsMode{"": refuseTotals, "keep": keepTotals, "skip": skipTotals}

// totalsError is the error of files that have a row of totals.
type totalsError struct{ error }

// totalLabels are the words with which people and spreadsheet programs label a row of totals.
var totalLabels = []string{
	"total", "totals", "subtotal", "sum", "summe", "gesamt", "gesamtsumme", "gesamtergebnis", "insgesamt", "zwischensumme", "ergebnis", "totale", "totaal",
	"eindtotaal", "somme", "sous-total", "suma", "summa", "razem", "итого", "合计", "总计", "合計", "総計",
}

func isTotalWord(word []byte) bool {
	return slices.ContainsFunc(totalLabels, func(label string) bool { return len(label) == len(word) && strings.EqualFold(label, string(word)) })
}

// isTotalLabel reports whether a text is one of totalLabels, alone or with one other word, as in "Grand Total:" and "Total 2025".
func isTotalLabel(text []byte) bool {
	const longest = 40 // bytes
	if len(text) > longest || text[0] >= '0' && text[0] <= '9' && len(text) < len("2025 Sum") {
		return false
	}
	first, second, _ := bytes.Cut(bytes.TrimRight(bytes.TrimSpace(text), ": "), []byte(" "))
	return bytes.IndexByte(second, ' ') < 0 && (isTotalWord(first) || len(second) > 0 && isTotalWord(second))
}

// mentionsTotal reports whether any cell of the current row contains one of totalLabels.
func (p *part) mentionsTotal() bool {
	return slices.ContainsFunc(p.cells, func(c cell) bool {
		return slices.ContainsFunc(bytes.FieldsFunc(c.text, func(r rune) bool { return !unicode.IsLetter(r) && r != '_' }), isTotalWord)
	})
}

// isLabeledAsTotals reports whether the current row begins with a label and continues with amounts.
func (p *part) isLabeledAsTotals() bool {
	labeled, numbers := false, false
	for i := range p.cells {
		switch c := &p.cells[i]; {
		case c.kind == infer.Null || isBlank(c.text):
		case !labeled:
			if labeled = isTotalLabel(c.text); !labeled {
				return false
			}
		case bytes.ContainsAny(c.text, "0123456789"):
			numbers = true
		case utf8.RuneCount(c.text) > len("n/a") && bytes.ContainsFunc(c.text, unicode.IsLetter): // a short text may be a unit or a placeholder
			return false
		}
	}
	return numbers
}

// totalsSearch is the state of the search for rows of totals in one part.
type totalsSearch struct {
	row        []amounts  // of the current row
	texts      []int      // for each column, the number of texts since its last number
	all, group columnSums // of all rows of data, and of those since the last row of totals

	sampled, mentions int // the first rows of data, and those of them that mention a total

	heading   []amounts // of the first row, if that has a label: it may add up the rows below it
	headingAt infer.Position

	reported []string // the first rows that were omitted, or were loaded although they have a label
	count    int64    // of all such rows
}

const (
	// maxTexts is the number of consecutive texts after which a column is no longer added up, which saves time.
	maxTexts = 100
	// maxSampled is the number of first rows that show whether labels are ordinary values in a table.
	maxSampled = 100
	// maxReportedTotals bounds the rows that a warning names.
	maxReportedTotals = 10
)

// parse sets the amounts of the current row.
func (t *totalsSearch) parse(cells []cell) {
	if n := len(cells) - len(t.row); n > 0 {
		t.row, t.texts = append(t.row, make([]amounts, n)...), append(t.texts, make([]int, n)...)
	}
	clear(t.row)
	for i := range cells {
		if c := &cells[i]; c.kind != infer.Null && t.texts[i] < maxTexts {
			t.row[i].parse(c.text)
			if t.texts[i]++; t.row[i].isNumber() {
				t.texts[i] = 0
			}
		}
	}
}

func (t *totalsSearch) report(at infer.Position) {
	if t.count++; t.count <= maxReportedTotals {
		t.reported = append(t.reported, at.String())
	}
}

// labelsAreData reports whether most rows mention a total, as the names of metrics do. A label then says nothing about its row.
func (t *totalsSearch) labelsAreData() bool { return 2*t.mentions > t.sampled }

// addsUp reports whether the current row has a label and the sums of some rows. A label among other text needs the stronger evidence.
func (p *part) addsUp(sums columnSums, labeled bool) bool {
	all, some := sums.match(p.totals.row)
	return (labeled && all || some && p.mentionsTotal()) && !p.totals.labelsAreData()
}

// readRow is read for the rows under a header. It applies the totalsMode.
func (p *part) readRow() error {
	t, o := &p.totals, p.w.o
	for {
		err := p.read()
		if errors.Is(err, io.EOF) {
			return p.finishTotals()
		} else if err != nil || o.totals == keepTotals {
			return err
		}
		t.parse(p.cells)
		labeled := p.isLabeledAsTotals()
		known := p.sums || p.addsUp(t.all, labeled) || p.addsUp(t.group, labeled)
		switch {
		case o.totals == skipTotals && (known || labeled):
			t.report(p.at)
			clear(t.group)
			continue
		case known && o.totals == rejectTotals:
			clear(t.group)
			return badLine("the row is the total of rows above it, so sums would count them twice; %s", o.totalsChoice())
		case known:
			return o.refuseTotalsRow(p.at, "above")
		case labeled:
			t.report(p.at)
		}
		if t.sampled < maxSampled {
			if t.sampled++; p.mentionsTotal() {
				t.mentions++
			}
		}
		if labeled && t.sampled == 1 {
			t.heading, t.headingAt = slices.Clone(t.row), p.at
		} else {
			t.group.add(t.row)
		}
		t.all.add(t.row)
		return nil
	}
}

// finishTotals fails if the first row adds up the others. Otherwise it warns of the rows that were omitted or may be totals, and returns io.EOF.
func (p *part) finishTotals() error {
	t, o := &p.totals, p.w.o
	if all, some := t.group.match(t.heading); (all || some) && !t.labelsAreData() {
		if o.totals == refuseTotals {
			return o.refuseTotalsRow(t.headingAt, "below")
		}
		return fmt.Errorf("%s is the total of the rows below it, but has already been sent, so sums count them twice; remove that record, and specify %s for such input",
			t.headingAt, o.option("totals", "skip"))
	}
	rows := strings.Join(t.reported, ", ")
	if t.count > maxReportedTotals {
		rows += fmt.Sprintf(" and %d more", t.count-maxReportedTotals)
	}
	switch {
	case t.count == 0:
	case o.totals == skipTotals:
		o.Warn("rows of totals are left out: " + rows)
	case !t.labelsAreData():
		o.Warn(fmt.Sprintf("rows that only have the label of a total are loaded as data: %s; to leave them out, specify %s", rows, o.option("totals", "skip")))
	}
	return io.EOF
}

func (o *Options) refuseTotalsRow(at infer.Position, side string) error {
	at.File = "" // inFile adds it
	return totalsError{fmt.Errorf("%s is the total of the rows %s it, so sums would count them twice; %s (nothing was loaded)", at, side, o.totalsChoice())}
}

func (o *Options) totalsChoice() string {
	return fmt.Sprintf("specify %s to leave it out, or %s to load it as data", o.option("totals", "skip"), o.option("totals", "keep"))
}

// checkTotals reads all tables of the files, so that a row of totals is refused before any record is returned. It ends early at a file that
// cannot be read, which the main pass will report.
func (r *Reader) checkTotals() error {
	o := *r.o // Warn drops what the main pass repeats
	o.totals, o.Progress = refuseTotals, nil
	for p, err := range r.walker(&o).parts(r.files) {
		if err != nil {
			break
		}
		if !p.hasHeader {
			continue
		}
		for err == nil || isBadLine(err) {
			err = p.next()
		}
		if _, refused := errors.AsType[totalsError](err); refused {
			return inFile(p.name, err)
		} else if !errors.Is(err, io.EOF) {
			break
		}
	}
	return r.ctx.Err()
}
