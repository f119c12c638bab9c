package fileload

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// BenchmarkReader reads files as send does, without sending what is in them.
func BenchmarkReader(b *testing.B) {
	const lines = 50_000
	var objects, rows strings.Builder
	rows.WriteString("id,customer,amount,at,paid\n")
	for i := range lines {
		fmt.Fprintf(&objects, `{"id":%d,"customer":"customer %d","amount":%d.25,"at":"2025-12-01T10:%02d:00Z","paid":true}`+"\n", i, i%1000, i, i%60)
		fmt.Fprintf(&rows, "%d,customer %d,%d.25,2025-12-01T10:%02d:00Z,true\n", i, i%1000, i, i%60)
	}
	def := &streamv1.Stream{Name: "orders", Format: "json", Columns: []*millracev1.Column{{Name: "id", Type: "bigint"}, {Name: "customer", Type: "text"},
		{Name: "amount", Type: "numeric"}, {Name: "at", Type: "timestamptz"}, {Name: "paid", Type: "boolean"}}}
	for name, text := range map[string]string{"json": objects.String(), "csv": rows.String(),
		"csv-day-first": strings.Replace(strings.ReplaceAll(rows.String(), "2025-12-01T", "01/12/2025 "), "01/12", "13/12", 1)} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(text)))
			for b.Loop() {
				src, err := NewReader(b.Context(), textFiles(text), def, Options{})
				n := 0
				for ; err == nil; n++ {
					_, _, err = src.Next()
				}
				if !errors.Is(err, io.EOF) || n != lines+1 {
					b.Fatal(n, err)
				}
			}
		})
	}
}

// A topic of Kafka clients stores each JSON document, or else each line, as it is.
func TestRawStream(t *testing.T) {
	def := &streamv1.Stream{Name: "orders.v1", Format: "raw", Columns: []*millracev1.Column{{Name: "value", Type: "bytea"}}}
	for text, want := range map[string][]string{
		`{"id":1}` + "\n" + `{"id": 2, "x": 1}`: {`{"id":1}`, `{"id": 2, "x": 1}`},
		`[{"id":1},{"id":2}]`:                   {`{"id":1}`, `{"id":2}`},
		"a,b\nhello\r\n\nend":                   {"a,b", "hello", "", "end"},
	} {
		src, err := NewReader(t.Context(), textFiles(text), def, Options{Warn: func(text string) { t.Error(text) }})
		var got []string
		for err == nil {
			var value []byte
			if value, _, err = src.Next(); err == nil {
				got = append(got, string(value))
			}
		}
		if !errors.Is(err, io.EOF) || !slices.Equal(got, want) {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}

func textFiles(texts ...string) (files []File) {
	for i, text := range texts {
		files = append(files, Section(fmt.Sprint("f", i+1), strings.NewReader(text), int64(len(text))))
	}
	return files
}
