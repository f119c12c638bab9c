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

// totalsMode says what happens to the rows that look like totals. They cannot be told from data with certainty, so only the user can omit them.
type totalsMode uint8

const (
	reportTotals totalsMode = iota // they are loaded, with a warning
	keepTotals
	skipTotals
)

var totalsModes = map[string]totalsMode{"": reportTotals, "keep": keepTotals, "skip": skipTotals}

// totalLabels are the words with which people and spreadsheet programs label a row of totals.
var totalLabels = []string{
	"total", "totals", "subtotal", "sum", "summe", "gesamt", "gesamtsumme", "gesamtergebnis", "insgesamt", "zwischensumme", "ergebnis", "totale", "totaal",
	"eindtotaal", "somme", "sous-total", "suma", "summa", "razem", "итого", "合计", "总计", "合計", "総計",
}

// isTotalLabel reports whether a text is one of totalLabels, alone or with one other word, as in "Grand Total:" and "Total 2025".
func isTotalLabel(text []byte) bool {
	const longest = 40 // bytes
	if len(text) > longest || text[0] >= '0' && text[0] <= '9' && len(text) < len("2025 Sum") {
		return false
	}
	isLabel := func(word []byte) bool {
		return slices.ContainsFunc(totalLabels, func(label string) bool { return len(label) == len(word) && strings.EqualFold(label, string(word)) })
	}
	first, second, _ := bytes.Cut(bytes.TrimRight(bytes.TrimSpace(text), ": "), []byte(" "))
	return bytes.IndexByte(second, ' ') < 0 && (isLabel(first) || len(second) > 0 && isLabel(second))
}

// looksLikeTotals reports whether the current row has a formula that adds up its column, or begins with a label and continues with amounts.
func (p *part) looksLikeTotals() bool {
	if p.sums {
		return true
	}
	labeled, amounts := false, false
	for i := range p.cells {
		switch c := &p.cells[i]; {
		case c.kind == infer.Null || isBlank(c.text):
		case !labeled:
			if labeled = isTotalLabel(c.text); !labeled {
				return false
			}
		case bytes.ContainsAny(c.text, "0123456789"):
			amounts = true
		case utf8.RuneCount(c.text) > len("n/a") && bytes.ContainsFunc(c.text, unicode.IsLetter): // a short text may be a unit or a placeholder
			return false
		}
	}
	return amounts
}

// readRow is read for the rows under a header. It omits the rows of totals if the user wants that, and names them at the end of the part.
func (p *part) readRow() error {
	for {
		err := p.read()
		if errors.Is(err, io.EOF) && p.totals > 0 {
			p.w.o.Warn(p.describeTotals())
		}
		if err != nil || p.w.o.totals == keepTotals || !p.looksLikeTotals() {
			return err
		}
		if p.totals++; p.totals == 1 {
			p.firstTotals = p.at
		}
		if p.lastTotals = p.at; p.w.o.totals != skipTotals {
			return nil
		}
	}
}

func (p *part) describeTotals() string {
	o := p.w.o
	rows, verb, pronoun := fmt.Sprintf("%s looks like a row of totals", p.firstTotals), "is", "it"
	if p.totals > 1 {
		rows, verb, pronoun = fmt.Sprintf("%d rows look like totals, from %s to %s", p.totals, p.firstTotals, p.lastTotals), "are", "them"
	}
	if o.totals == skipTotals {
		return fmt.Sprintf("%s, and %s left out", rows, verb)
	}
	return fmt.Sprintf("%s, and %s loaded like the others; to leave %s out, specify %s", rows, verb, pronoun, o.option("totals", "skip"))
}
