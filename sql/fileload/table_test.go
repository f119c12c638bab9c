package fileload

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/millrace/millrace/internal/leaks"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// existing is the stream of the command load.
var existing = &streamv1.Stream{Name: "s", Format: "json", Reading: record.NewestReading(), Columns: []*millracev1.Column{{Name: "day", Type: "date"},
	{Name: "price", Type: "numeric"}, {Name: "name", Type: "text"}, {Name: "name_2", Type: "text"}, {Name: "unit_price_eur", Type: "numeric"}}}

// TestFiles runs two commands on input whose files are separated by "--". infer prints the statement and the decoded rows, and load prints the
// records for an existing stream.
func TestFiles(t *testing.T) {
	for _, path := range []string{"testdata/text", "testdata/headers", "testdata/binary", "testdata/totals"} {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			var s Settings
			var name string
			for key, value := range map[string]any{"dates": &s.Dates, "decimal": &s.Decimal, "null": &s.Null, "columns": &s.Columns, "sheet": &s.Sheet, "quote": &s.Quote, "totals": &s.Totals, "file": &name} {
				d.MaybeScanArgs(t, key, value)
			}
			if d.HasArg("skip") {
				s.Skip = new(int)
				d.ScanArgs(t, "skip", s.Skip)
			}
			files := textFiles(strings.Split(d.Input+"\n", "\n--\n")...)
			if name != "" {
				files = textFiles(string(readFile(t, name)))
			}
			if d.HasArg("pipe") {
				files = []File{Pipe("stdin", strings.NewReader(d.Input+"\n"))}
			}
			o, err := s.Options(nil)
			if err != nil {
				t.Fatal(err)
			}
			var out strings.Builder
			o.Warn = func(text string) { fmt.Fprintln(&out, "warning:", text) }
			if d.Cmd == "load" {
				err = load(t, files, o, &out)
			} else {
				err = describe(t, files, o, &out)
			}
			if err != nil {
				fmt.Fprintln(&out, "error:", err)
			}
			return out.String()
		})
	}
}

func readFile(t testing.TB, name string) []byte {
	data, err := os.ReadFile(filepath.Join("testdata/files", name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func load(t *testing.T, files []File, o Options, out io.Writer) error {
	r, err := NewReader(t.Context(), files, existing, o)
	if err != nil {
		return err
	}
	defer r.Close()
	for {
		switch value, line, err := r.Next(); {
		case errors.Is(err, io.EOF):
			return nil
		case isBadLine(err):
			fmt.Fprintf(out, "line %d: %v\n", line, err)
		case err != nil:
			return err
		default:
			fmt.Fprintf(out, "%s\n", value)
		}
	}
}

func describe(t *testing.T, files []File, o Options, out io.Writer) error {
	table, err := Infer(t.Context(), files, o)
	if err != nil {
		return err
	}
	statement := table.Statement("s")
	if _, err := parser.Parse(statement); err != nil {
		t.Errorf("%s: %v", statement, err)
	}
	fmt.Fprintln(out, statement)
	for _, note := range table.Notes {
		fmt.Fprintln(out, "note:", note)
	}
	if table.Malformed > 0 {
		fmt.Fprintln(out, "malformed:", table.Malformed)
	}
	rows, err := table.Preview(t.Context(), 1<<30)
	if err == nil && int64(len(rows)) != table.Records {
		t.Errorf("%d of %d records decode", len(rows), table.Records)
	}
	for _, row := range rows {
		fmt.Fprintln(out, rowText(row))
	}
	return err
}

func rowText(row []record.Value) string {
	var cells []string
	for _, v := range row {
		if v.Null {
			cells = append(cells, "NULL")
		} else {
			cells = append(cells, strings.NewReplacer("\r", `\r`, "\n", `\n`).Replace(string(record.AppendTextValue(nil, v))))
		}
	}
	return strings.Join(cells, " | ")
}

// Values are written in random conventions, in files whose last row alone is unambiguous. They must read back as they were generated.
func TestConventions(t *testing.T) {
	for seed := range uint64(40) {
		rng := rand.New(rand.NewPCG(seed, 0))
		layout := []string{"02/01/2006 15:04", "1/2/2006 3:04 PM", "02.01.2006 15:04:05", "2006/01/02 15:04", "01-02-2006 15:04"}[rng.IntN(5)]
		marks := []string{".,", ",.", "',", "'."}[rng.IntN(4)] // thousands and decimal
		delimiter := []string{",", ";", "\t", "|"}[rng.IntN(4)]
		texts, want := make([]string, 1+rng.IntN(3)), ""
		var latest time.Time
		var disorder time.Duration
		for i := range texts {
			texts[i] = strings.Join([]string{"at", "amount", "zip"}, delimiter) + "\r\n"
			for left := 1 + rng.IntN(300); left > 0; left-- {
				at := time.Date(2020, time.Month(1+rng.IntN(12)), 1+rng.IntN(12), rng.IntN(24), rng.IntN(60), 0, 0, time.UTC)
				n, zip := 1000+rng.IntN(999_000), fmt.Sprint(10000+rng.IntN(90000))
				amount, exact := fmt.Sprintf("%d%c%03d", n/1000, marks[0], n%1000), fmt.Sprint(n)
				if left == 1 && i == len(texts)-1 {
					at, amount, exact, zip = at.AddDate(0, 0, 12), amount+marks[1:]+"50", exact+".50", "01234"
				}
				if at.After(latest) {
					latest = at
				}
				disorder = max(disorder, latest.Sub(at))
				texts[i] += strings.Join([]string{at.Format(layout), `"` + amount + `"`, zip}, delimiter) + "\r\n"
				want += at.Format(time.DateTime) + " | " + exact + " | " + zip + "\n"
			}
		}
		var out strings.Builder
		if err := describe(t, textFiles(texts...), Options{}, &out); err != nil || !strings.HasSuffix(out.String(), "\n"+want) {
			t.Fatalf("seed %d: %v\n%.600s\nwant\n%.200s", seed, err, out.String(), want)
		}
		_, delay, _ := strings.Cut(out.String(), "INTERVAL '")
		delay, _, _ = strings.Cut(delay, "'")
		v, err := record.ParseText(record.IntervalT, delay)
		if got := time.Duration(v.Interval.Days)*24*time.Hour + time.Duration(v.Interval.Micros)*time.Microsecond; err != nil || got <= disorder {
			t.Errorf("seed %d: the delay %q does not exceed the disorder %v", seed, delay, disorder)
		}
	}
}

// For an existing stream too, the deciding value may be far beyond the first records.
func TestLateEvidence(t *testing.T) {
	filler := strings.Repeat("2025-01-01;1\n", 30_000)
	for _, c := range []struct{ text, want string }{
		{"day;price\n01/02/2025;1.234\n" + filler + "13/02/2025;1,5\n", `{"day":"2025-02-01","price":1234}`},
		{"day;price\n" + filler + "01/02/2025;1.234\n02/13/2025;1.5\n", `{"day":"2025-01-02","price":1.234}`},
		{"day;name\n" + filler + `2025-01-01;"a \"b\""` + "\n", `"name":"a \"b\""`},
		{"day;price\n" + filler + "2025-01-01;1.234\n", `line 30002: column "price": "1.234" is an ambiguous number`},
		{"day;price\n01/02/2025;1\n13/02/2025;1\n" + filler + "02/13/2025;1\n", `has the day first, but "02/13/2025" in line 30004 has the month first`},
		{`{"day":"01/02/2025"}` + strings.Repeat("\n"+`{"day":"2025-01-01"}`, 30_000) + "\n" + `{"day":"13/02/2025"}`, `{"day":"2025-02-01"}`},
		{strings.Repeat(`{"day":null,"name":"x"}`+"\n", 30_000) + `{"day":"01/02/2025"}` + "\n" + `{"day":"13/02/2025"}`, `{"day":"2025-02-01"}`},
	} {
		var out strings.Builder
		err := load(t, textFiles(c.text), Options{}, &out)
		if !strings.Contains(fmt.Sprint(out.String(), err), c.want) {
			t.Errorf("%.50q: the output lacks %s; error: %v", c.text, c.want, err)
		}
	}
}

func zipOf(t testing.TB, namesAndTexts ...string) string {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for i := 0; i < len(namesAndTexts); i += 2 {
		f, err := w.Create(namesAndTexts[i])
		if err != nil {
			t.Fatal(err)
		}
		io.WriteString(f, namesAndTexts[i+1])
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func gzipOf(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	io.WriteString(w, text)
	w.Close()
	return b.String()
}

// An ordinary file for an existing stream is read only once.
func TestOnePass(t *testing.T) {
	r, err := NewReader(t.Context(), textFiles("day,price\n2025-01-02,1.234\n2025-01-03,12.5\n"), existing, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for err == nil {
		_, _, err = r.Next()
	}
	if !errors.Is(err, io.EOF) || r.surveyed {
		t.Errorf("error: %v; read twice: %v", err, r.surveyed)
	}
}

// A file gives the same rows however it is packed.
func TestContainers(t *testing.T) {
	contents := map[string]string{"a.csv": "id,name\n1,a\n"}
	for _, name := range []string{"pyarrow.parquet", "fastavro-deflate.avro", "xlsxwriter.xlsx"} {
		contents[name] = string(readFile(t, name))
	}
	for name, content := range contents {
		var want strings.Builder
		if err := describe(t, textFiles(content), Options{}, &want); err != nil {
			t.Fatal(err)
		}
		piped, remove, err := Spool(t.Context(), Pipe("stdin", strings.NewReader(content)))
		if err != nil {
			t.Fatal(err)
		}
		defer remove()
		for _, f := range append(textFiles(gzipOf(content), zipOf(t, "README.md", "# Data", "__MACOSX/._"+name, "x", "d/"+name, content)), piped) {
			var got strings.Builder
			if err := describe(t, []File{f}, Options{}, &got); err != nil || got.String() != want.String() {
				t.Errorf("%s as %s: %v\n%s", name, f.Name, err, got.String())
			}
		}
	}
}

func TestDirectory(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"region=n%2Fw/part-10.csv": "id\n2\n", "region=n%2Fw/part-9.csv": "id\n1\n", "region=s/a.jsonl": `{"id":3}`,
		"_SUCCESS": "", ".cache/a.csv": "x\n1\n", "notes.md": "text"} {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	files, err := Find(dir, func(text string) { fmt.Fprintln(&out, strings.TrimPrefix(text, dir)) })
	if err == nil {
		err = describe(t, files, Options{}, &out)
	}
	want := ": files without the extension of a data format are skipped: \"notes.md\"\nCREATE STREAM s (id BIGINT, region TEXT)\n1 | n/w\n2 | n/w\n3 | s\n"
	if err != nil || out.String() != want {
		t.Errorf("%v\n%s", err, out.String())
	}
}
