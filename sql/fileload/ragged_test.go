package fileload

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/systems"
)

// ragged is a table as people keep it: with titles, gaps, missing values, and remarks beside some rows.
type ragged struct {
	rows   [][]string
	keys   []string // a value that occurs only in its data row
	titles int      // the rows above the header
}

func newRagged(rng *rand.Rand) ragged {
	pick := func(from ...string) string { return from[rng.IntN(len(from))] }
	word := func(n int) string { return fmt.Sprintf("q%c%c", 'a'+n/26%26, 'a'+n%26) }
	kinds := []func(row int) string{
		word, // the first five can be keys
		func(n int) string { return "Ann " + word(n) },
		func(n int) string { return word(n) + "@example.com" },
		func(n int) string { return fmt.Sprint(70000 + n) },
		func(n int) string { return fmt.Sprint("AB-", 100+n) },
		func(int) string { return pick("rome", "oslo", "new york", "", "bern") },
		func(int) string { return pick("1", "2.5", "1999", "", "n/a") },
		func(n int) string { return fmt.Sprintf("2025-01-%02d", 1+n%28) },
	}
	var r ragged
	if rng.IntN(3) == 0 {
		r.rows = [][]string{{pick("Members", "All our members")}, {"Exported:", "2025-03-01"}}[:1+rng.IntN(2)]
		r.rows = append(r.rows, make([][]string, rng.IntN(2))...)
	}
	header, columns := []string{pick("name", "Product", "email", "Full name", "sku")}, []int{rng.IntN(5)}
	for _, name := range []string{"town", "Last seen", "score", "remark"}[:rng.IntN(5)] {
		header, columns = append(header, name), append(columns, 5+rng.IntN(3))
	}
	r.titles, r.rows = len(r.rows), append(r.rows, header)
	remarks, from := []float64{0, 0.05, 0.3, 1}[rng.IntN(4)], rng.IntN(1+rng.IntN(25))
	for n := range 2 + rng.IntN(1+rng.IntN(150)) {
		var row []string
		for _, kind := range columns {
			row = append(row, kinds[kind](n))
		}
		if n == from || n > from && rng.Float64() < remarks {
			for range 1 + rng.IntN(5) {
				row = append(row, pick("", "bounced", "ask Bob", "x"+word(rng.IntN(600)), "12"))
			}
		}
		if r.rows, r.keys = append(r.rows, row), append(r.keys, row[0]); rng.IntN(30) == 0 {
			r.rows = append(r.rows, nil)
		}
	}
	return r
}

// csv writes the rows. A spreadsheet pads all of them to the same width.
func (r ragged) csv(delimiter string, padded bool) string {
	width := len(slices.MaxFunc(r.rows, func(a, b []string) int { return len(a) - len(b) }))
	var out strings.Builder
	for _, row := range r.rows {
		if padded {
			row = slices.Concat(row, make([]string, width-len(row)))
		}
		out.WriteString(strings.Join(row, delimiter) + "\r\n")
	}
	return out.String()
}

func (r ragged) workbook(t *testing.T) string {
	var out strings.Builder
	for _, row := range r.rows {
		out.WriteString("<row>")
		for _, text := range row {
			fmt.Fprintf(&out, `<c t="str"><v>%s</v></c>`, text)
		}
		out.WriteString("</row>")
	}
	return workbookOf(t, "", out.String())
}

// lost loads a file into a new stream, and again into that stream. It returns the keys of the rows that a successful load has omitted.
func (r ragged) lost(t *testing.T, file string, s Settings) (keys []string, err error) {
	o, err := s.Options(nil)
	if err != nil {
		t.Fatal(err)
	}
	table, err := Infer(t.Context(), textFiles(file), o)
	if err != nil {
		return nil, err
	}
	check := func(reader *Reader, err error) error {
		if err != nil {
			return err
		}
		defer reader.Close()
		var loaded strings.Builder
		for err == nil {
			var value []byte
			value, _, err = reader.Next()
			loaded.Write(value)
		}
		if !errors.Is(err, io.EOF) {
			return err
		}
		for _, key := range r.keys {
			if text := loaded.String(); !strings.Contains(text, `:"`+key) && !strings.Contains(text, ":"+key) {
				keys = append(keys, key)
			}
		}
		return nil
	}
	def := table.Definition("s")
	err = errors.Join(check(table.NewReader(t.Context(), def)), check(NewReader(t.Context(), textFiles(file), def, o)))
	return keys, err
}

// Every data row is loaded, or the load fails.
func TestRaggedFiles(t *testing.T) {
	rng := rand.New(rand.NewPCG(systems.Seed(t), 0))
	tables, refused, caught := systems.Steps(t, 200), 0, 0
	for range tables {
		r, delimiter := newRagged(rng), []string{",", ";", "\t"}[rng.IntN(3)]
		for form, file := range map[string]string{"padded": r.csv(delimiter, true), "unpadded": r.csv(delimiter, false), "workbook": r.workbook(t)} {
			lost, err := r.lost(t, file, Settings{})
			if len(lost) > 0 {
				t.Errorf("%s: the rows %.20q are lost from\n%.600s", form, lost, r.csv(delimiter, false))
			}
			if err != nil && form != "unpadded" {
				refused++
			}
		}
		// The planted mistake makes a data row the header.
		if lost, _ := r.lost(t, r.csv(delimiter, true), Settings{Skip: new(r.titles + 1)}); len(lost) > 0 {
			caught++
		}
	}
	if refused > tables/20 || caught < tables/10 {
		t.Errorf("of %d tables, %d well-formed files were refused, and %d planted mistakes were caught", tables, refused, caught)
	}
}
