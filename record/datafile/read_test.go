package datafile

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/millrace/millrace/internal/charset"
)

// columns are those of the stream that the samples are for.
var columns = []string{"id", "name", "first_name", "price"}

func validJSON(value []byte) error {
	if !jsontext.Value(value).IsValid(jsontext.AllowDuplicateNames(true)) {
		return errors.New("malformed JSON")
	}
	return nil
}

// TestRead reads the files of testdata/samples, whole and a byte at a time, and prints what is in them.
func TestRead(t *testing.T) {
	datadriven.RunTest(t, "testdata/read.txt", func(t *testing.T, d *datadriven.TestData) string {
		name := d.CmdArgs[0].Key
		content, err := os.ReadFile(filepath.Join("testdata/samples", name))
		if err != nil {
			d.Fatalf(t, "%v", err)
		}
		o := RowOptions{Whole: true}
		encoding := ""
		for _, arg := range d.CmdArgs[1:] {
			switch arg.Key {
			case "encoding":
				encoding = arg.Vals[0]
			case "columns":
				o.Columns = arg.Vals
			case "skip":
				fmt.Sscan(arg.Vals[0], &o.Skip)
			default:
				d.Fatalf(t, "unknown argument %s", arg.Key)
			}
		}
		if o.Encoding, err = charset.Find(encoding); err != nil {
			return err.Error() + "\n"
		}
		out := readAll(bytes.NewReader(content), name, o)
		o.Whole = false
		if slow := readAll(iotest.OneByteReader(bytes.NewReader(content)), name, o); slow != out {
			t.Errorf("%s: read a byte at a time it is\n%s\nand not\n%s", d.Pos, slow, out)
		}
		return out
	})
}

// readAll prints the records of a file with their lines, and what is wrong with it.
func readAll(src io.Reader, name string, o RowOptions) string {
	var out strings.Builder
	if err := printRecords(&out, src, name, o, 1000); err != nil {
		fmt.Fprintf(&out, "error: %v\n", err)
	}
	return out.String()
}

func printRecords(out *strings.Builder, src io.Reader, name string, o RowOptions, limit int) error {
	unpacked, err := Unpack(src)
	if err != nil {
		return err
	}
	text, err := charset.NewReader(unpacked, o.Encoding)
	if err != nil {
		return err
	}
	in, names := NewLines(text, limit), NewColumnNames(columns)
	format, err := FindFormat(in, name, names)
	if err != nil {
		return err
	}
	var next func() (string, int64, error)
	if format == JSON {
		docs := NewDocuments(in, names, o.Encoding, validJSON)
		next = func() (string, int64, error) {
			value, line, err := docs.Next()
			var compact bytes.Buffer
			if err == nil {
				err = json.Compact(&compact, value)
			}
			return compact.String(), line, err
		}
	} else {
		rows, err := NewRows(in, names, o)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "separated by %q:", rows.Separator())
		for _, c := range rows.Columns {
			fmt.Fprintf(out, " %q=%d", c.Name, c.Known)
		}
		out.WriteByte('\n')
		next = func() (string, int64, error) {
			fields, line, err := rows.Next()
			text := ""
			for _, f := range fields {
				if f.Empty() {
					text += " -"
				} else {
					text += fmt.Sprintf(" %q", f.Text)
				}
			}
			return strings.TrimSpace(text), line, err
		}
	}
	for {
		text, line, err := next()
		var bad *LineError
		switch {
		case errors.As(err, &bad):
			fmt.Fprintf(out, "%d: error: %v\n", line, bad)
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		default:
			fmt.Fprintf(out, "%d: %s\n", line, text)
		}
	}
}

// FuzzRead reads anything, in one piece and a byte at a time: it ends, and lines are numbered in order.
func FuzzRead(f *testing.F) {
	samples, err := filepath.Glob("testdata/samples/*")
	if err != nil || len(samples) == 0 {
		f.Fatal(err)
	}
	for _, name := range samples {
		content, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(content, filepath.Ext(name), 50)
	}
	f.Fuzz(func(t *testing.T, content []byte, ext string, limit int) {
		if limit < 1 || limit > 1<<12 {
			return
		}
		most := 1
		if unpacked, err := Unpack(bytes.NewReader(content)); err == nil {
			if text, err := charset.NewReader(unpacked, charset.Encoding{}); err == nil {
				all, _ := io.ReadAll(io.LimitReader(text, 1<<20))
				most += bytes.Count(all, []byte{'\n'}) + bytes.Count(all, []byte{'\r'})
			}
		}
		for _, src := range []io.Reader{bytes.NewReader(content), iotest.OneByteReader(bytes.NewReader(content))} {
			var out strings.Builder
			if printRecords(&out, src, "x"+ext, RowOptions{Whole: true}, limit) != nil {
				continue
			}
			last := 0
			for line := range strings.Lines(out.String()) {
				number := 0
				if _, err := fmt.Sscanf(line, "%d:", &number); err != nil {
					continue
				}
				if number < last || number > most {
					t.Fatalf("line %d after %d, of %d", number, last, most)
				}
				last = number
			}
		}
	})
}

// TestLinear: what has no end costs a little more than reading it once.
func TestLinear(t *testing.T) {
	const lines = 50_000
	for name, text := range map[string]string{
		"open quotes.csv":  "id,name\n" + strings.Repeat("1,\"open\n1,x\n", lines/2),
		"one open.csv":     "id,name\n1,\"open\n" + strings.Repeat("1,x\n", lines),
		"open objects":     strings.Repeat("{\"id\":\n", lines),
		"open arrays":      strings.Repeat("[\n", lines),
		"old Mac.csv":      "id,name\r" + strings.Repeat("1,x\r", lines),
		"one array":        "[" + strings.Repeat("{\"id\":1},", lines) + "{}]",
		"no line ends.csv": "id" + strings.Repeat(",x", 4*lines),
	} {
		begun := time.Now()
		var out strings.Builder
		err := printRecords(&out, strings.NewReader(text), name, RowOptions{Whole: true}, 1<<20)
		took := time.Since(begun)
		t.Logf("%s: %s, %v", name, took, err)
		if took > 15*time.Second { // quadratic ones take minutes
			t.Errorf("%s took %s", name, took)
		}
	}
}
