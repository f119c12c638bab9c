package pgwire

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/record"
)

// FuzzCopyValues compares the conversion of a field with the general parser.
func FuzzCopyValues(f *testing.F) {
	for _, text := range []string{
		"", "0", "-1", "-", "+1", " 1", "1_0", "40000", "9223372036854775808", "1.005", "-0.0", ".5", "1e3", "NaN", "-infinity", "t", "off", "größer", "\xff", "a  ",
		"2026-01-02", "1969-12-31", "0001-01-01", "0000-01-01", "2026-02-30", "2026-13-01", "01/02/2026", "2026-01-02 13:00:00", "2026-01-02T13:00:00.123456",
		"2026-01-02 13:00:00.1234567", "2026-01-02T13:00:00Z", "2026-01-02 13:00:00+05:30", "2026-01-02 13:00:00.5-08", "2026-01-02 23:59:60", "2026-01-02 24:00:00",
		"a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
	} {
		f.Add(text)
	}
	fields := []record.Field{
		{Type: record.Boolean}, {Type: record.BigInt}, {Type: record.Double}, {Type: record.Numeric}, {Type: record.Text}, {Type: record.UUID},
		{Type: record.Date}, {Type: record.Timestamp}, {Type: record.TimestampTZ},
		{Type: record.BigInt, Declared: record.Declared{Kind: record.DeclaredSmallint}},
		{Type: record.Numeric, Declared: record.Declared{Kind: record.DeclaredNumeric, Size: 5, Scale: 2}},
		{Type: record.Text, Declared: record.Declared{Kind: record.DeclaredVarchar, Size: 2}},
	}
	f.Fuzz(func(t *testing.T, text string) {
		var values copyValues
		for _, locale := range []*record.Locale{nil, {}, {Order: record.DayFirst, Clocks: time.FixedZone("", 3600)}} {
			for _, field := range fields {
				got, want := record.NewColumn(field.Type, 1), record.NewColumn(field.Type, 1)
				gotErr := values.append(&got, &field, locale, []byte(text))
				v, err := locale.Parse(field, text)
				if err == nil {
					_, err = field.Declared.Fit(nil, &v)
				}
				if err == nil {
					want.AppendValue(v)
				}
				if fmt.Sprint(got, gotErr) != fmt.Sprint(want, err) {
					t.Errorf("%q as %s in %v gives %v, %v; want %v, %v", text, field.TypeName(), locale, got, gotErr, want, err)
				}
			}
		}
	})
}

func TestIndexOrEnd(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for range 5000 {
		b := make([]byte, random.IntN(80))
		for i := range b {
			b[i] = byte(random.IntN(16)) | byte(random.IntN(2))<<7
		}
		from, c := random.IntN(len(b)+1), byte(random.IntN(16))|byte(random.IntN(2))<<7
		want := from
		for want < len(b) && b[want] != c {
			want++
		}
		if got := indexOrEnd(b, from, c); got != want {
			t.Fatalf("%x in %x from %d is at %d, want %d", c, b, from, got, want)
		}
	}
}

// Data that arrives byte by byte never takes the search for a whole line, so it is the oracle for that. Errors must agree too.
func TestCopyFindsRowsInAnyPieces(t *testing.T) {
	parts := []string{"a", "é", "\xc3", ",", "\t", `"`, `""`, `\`, `\\`, `\N`, "\n", "\r", "\r\n", `"x,y"`, "\"\n\""}
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		format := []struct{ options, delimiter string }{{"", "\t"}, {"(FORMAT csv)", ","}, {`(FORMAT csv, ESCAPE '\')`, ","}}[seed%3]
		lineEnd := []string{"\n", "\r\n", "\r"}[random.IntN(3)]
		var data strings.Builder
		data.WriteString("0" + format.delimiter + "the first row sets the line end" + lineEnd)
		for row := range 3 {
			fmt.Fprint(&data, row, format.delimiter)
			for range random.IntN(3) {
				data.WriteString(parts[random.IntN(len(parts))])
			}
			data.WriteString(lineEnd)
		}
		if got, want := copied(format.options, data.String(), 1<<10), copied(format.options, data.String(), 1); got != want {
			t.Fatalf("seed %d: %s %q gives %q at once, and %q byte by byte", seed, format.options, data.String(), got, want)
		}
	}
}
