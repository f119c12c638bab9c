package datafile

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/record/jsonscan"
)

// This file finds the structure of a file whose columns are not known.

// noSeparator splits no line of text.
const noSeparator = 0x1f

// splitSample is the first rows of a text, split at one separator.
type splitSample struct {
	dialect
	shapes  []RowShape
	width   int // the most frequent one
	regular int // the number of rows that have it
}

// rowsOf calls f with the first rows of a text, until f returns false. A malformed row is split without regard to quotes.
func (s *splitSample) rowsOf(text []byte, limit int, f func(fields []Field, line int64, malformed error) bool) error {
	in, r := linesOf(text, limit), fieldReader{dialect: s.dialect}
	for {
		line, number, err := in.next()
		if isEOF(err) {
			return nil
		}
		fields, err := r.read(line, in.more)
		if errors.Is(err, ErrTooManyFields) {
			return fmt.Errorf("line %d: %w", number, err)
		} else if err != nil {
			in.back()
			plain := fieldReader{dialect: dialect{separator: s.separator, quote: NoQuote}}
			fields, _ = plain.read(line, in.more) // none if there are too many
		}
		if !f(fields, number, err) {
			return nil
		}
	}
}

func (s *splitSample) split(text []byte, limit int) error {
	counts := map[int]int{}
	return s.rowsOf(text, limit, func(fields []Field, line int64, malformed error) bool {
		shape := RowShape{Line: line, fields: len(fields), malformed: malformed}
		for i, f := range fields {
			shape.Add(i, f.Text)
		}
		if n := len(s.shapes); shape.Empty() && (n == 0 || s.shapes[n-1].Empty()) {
			return true
		}
		s.shapes = append(s.shapes, shape)
		if n := len(fields); !shape.Empty() && malformed == nil {
			if counts[n]++; counts[n] > s.regular || counts[n] == s.regular && n > s.width {
				s.width, s.regular = n, counts[n]
			}
		}
		return len(s.shapes) < SampleRows
	})
}

// renumber accounts for the lines that precede the sample.
func (s *splitSample) renumber(skipped int64) {
	for i := range s.shapes {
		s.shapes[i].Line += skipped
	}
}

// discoverHeader finds the separator that gives most rows the same number of fields, and then the header. text is the sample of in.
func discoverHeader(text []byte, in *Lines, candidates string, o RowOptions) (*header, error) {
	var best *splitSample
	// Of separators that fit equally well, the one that is rarer in text wins.
	if candidates == separators {
		candidates = "\t;|,"
	}
	for _, separator := range []byte(candidates) {
		for _, d := range dialectsOf(text, separator, o.Quote) {
			s := &splitSample{dialect: d}
			if err := s.split(text, in.limit); err != nil {
				return nil, err
			}
			if (s.width > 1 || s.width == 1 && len(candidates) == 1) && (best == nil || s.regular > best.regular) {
				best = s
			}
		}
	}
	if best == nil || len(candidates) > 1 && best.isOneColumn() {
		best = &splitSample{dialect: dialect{separator: noSeparator, quote: o.Quote}}
		if err := best.split(text, in.limit); err != nil {
			return nil, err
		}
	}
	if best.regular == 0 {
		return nil, fmt.Errorf("line %d: %w, but no line is valid CSV", in.line+1, ErrNoHeader)
	}
	best.renumber(in.line)
	layout, err := FindHeaderRow(best.shapes, o)
	if err != nil {
		return nil, fmt.Errorf("line %d: %w", layout.Header, err)
	}
	var h *header
	err = best.rowsOf(text, in.limit, func(fields []Field, line int64, _ error) bool {
		if in.line+line == layout.Header {
			h = newHeader(fields, nil)
		}
		return h == nil
	})
	best.padded = best.padded || h.padded
	h.Layout, h.dialect = layout, best.dialect
	return h, err
}

// isOneColumn reports whether the rows are a heading and numbers with decimal commas, which a spreadsheet writes without quotes.
func (s *splitSample) isOneColumn() bool {
	if s.separator != ',' || s.width != 2 || s.shapes[0].fields != 1 {
		return false
	}
	return !slices.ContainsFunc(s.shapes[1:], func(r RowShape) bool { return r.values < r.filled })
}

// envelopes are the usual names of the list of records in the response of a service.
var envelopes = []string{"data", "records", "results", "rows", "items", "events", "logs", "metrics", "value", "entries", "features"}

// FindEnvelope returns the name of the list of records if a JSON file is a single object around one. The list must be the only member, or have a
// usual name in an object without an ID, because an order with its items has the same shape.
func FindEnvelope(in *Lines) (name string, others, found bool, err error) {
	var scan jsonscan.ValueScanner
	var text []byte
	for in.finish(); ; {
		text = bytes.TrimLeft(in.buf[in.start:in.end], " \t\r\n")
		if len(text) > 0 && text[0] != '{' {
			return "", false, false, nil
		}
		scan.Reset()
		n, malformed := scan.Scan(text)
		if malformed != nil || n > 0 && len(bytes.TrimSpace(text[n:])) > 0 {
			return "", false, false, nil
		}
		if in.eof || in.end-in.start > in.limit {
			break
		}
		// Doubling keeps the repeated scans linear.
		for goal := 2 * (in.end - in.start); !in.eof && in.end-in.start <= min(goal, in.limit); {
			if err := in.fill(); err != nil {
				return "", false, false, err
			}
		}
	}
	lists, hasID := 0, false
	if len(text) > 0 {
		walkMembers(text, func(member, value []byte) bool {
			if _, ok := isList(value); ok {
				name, lists = string(member), lists+1
			} else {
				others, hasID = true, hasID || strings.EqualFold(string(member), "id")
			}
			return true
		})
	}
	return name, others, lists == 1 && (!others || !hasID && slices.Contains(envelopes, strings.ToLower(name))), nil
}
