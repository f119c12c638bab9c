package files

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// intake keeps what was committed, as the node does: what is sent counts only with the position after it.
type intake struct {
	sent, committed []string
	positions       connect.Positions
	left            int    // calls until it dies; negative: it doesn't
	idle            func() // when all that there is was read
}

var errDied = errors.New("the node died")

func (i *intake) Send(_ context.Context, records ...connect.Record) error {
	if i.left == 0 {
		return errDied
	}
	i.left--
	for _, r := range records {
		i.sent = append(i.sent, string(r.Value))
	}
	return nil
}

func (i *intake) Reached(split, position string) {
	if i.left == 0 {
		return
	}
	i.committed, i.sent = append(i.committed, i.sent...), nil
	i.positions[split] = position
}

func (i *intake) Behind(_ string, records int64, _ time.Duration) {
	if records == 0 && i.idle != nil {
		i.idle()
	}
}

// read reads all that a store has, by a node that dies after some calls.
func (i *intake) read(t *testing.T, m *memory, left int, options map[string]string) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	i.idle, i.left, i.sent = cancel, left, nil
	options["path"] = "out"
	o, err := connect.ParseOptions(SourceOptions, options)
	if err != nil {
		t.Fatal(err)
	}
	src, err := OpenSource(ctx, connect.SourceSpec{Options: o, Columns: sinkColumns, Format: formats.JSON, Log: slog.New(slog.DiscardHandler)}, m.open)
	if err != nil {
		t.Fatal(err)
	}
	if err := src.Read(ctx, maps.Clone(i.positions), i); !errors.Is(err, context.Canceled) && !errors.Is(err, errDied) {
		t.Fatal(err)
	}
}

func packed(text string, zstandard bool) []byte {
	var out bytes.Buffer
	if zstandard {
		w, _ := zstd.NewWriter(&out)
		fmt.Fprint(w, text)
		w.Close()
	} else {
		w := gzip.NewWriter(&out)
		fmt.Fprint(w, text)
		w.Close()
	}
	return out.Bytes()
}

// TestSourceFiles reads files as people save them, and says of each that is broken where and why.
func TestSourceFiles(t *testing.T) {
	m := newMemory()
	whole := packed(`{"id":8}`+"\n"+strings.Repeat(`{"id":9}`+"\n", 3), false)
	for name, content := range map[string][]byte{
		"a.csv":               []byte("\xef\xbb\xbfID;v\r\n1;\"x;y\"\r\n2;\r\n"),
		"b.csv":               []byte("id,v\n3,\"open\n4,fine\n"),
		"c.json.gz":           packed(`{"id":5}`, false),
		"d.json.zst":          packed(`[{"id":6},{"id":7}]`, true),
		"e.json.gz":           whole[:len(whole)-9], // without its end
		"empty.csv":           nil,
		"f.parquet":           []byte("PAR1, but not really"),
		"g.csv":               []byte("no,columns\n1,2\n"),
		"h/v=a%2Fb/x.json":    []byte(`{"id":10}` + "\n" + `{"id":11,"v":"own"}`),
		"sorted.csv":          []byte("20,a\n21,b\nid,v\n22,c\n"),
		"_SUCCESS":            []byte("x"),
		"i.json.tmp":          []byte("x"),
		".hidden/j.json":      []byte("x"),
		"_millrace/1/01.json": []byte("x"),
	} {
		m.files["out/"+name] = content
	}
	in := &intake{positions: connect.Positions{}}
	in.read(t, m, -1, map[string]string{})
	want := []string{
		`{"id":1,"v":"x;y"}`, `{"id":2,"v":null}`,
		"memory://bucket/out/b.csv, line 2: malformed CSV: the quote that opens in line 2, column 3 is not closed", `{"id":4,"v":"fine"}`,
		`{"id":5}`, `{"id":6}`, `{"id":7}`,
		"memory://bucket/out/e.json.gz, after 0 records: unexpected EOF",
		"memory://bucket/out/f.parquet, after 0 records: ", "memory://bucket/out/g.csv, after 0 records: line 1: the first line must name the columns",
		`{"v":"a/b","id":10}`, `{"id":11,"v":"own"}`,
		`{"id":22,"v":"c"}`, "memory://bucket/out/sorted.csv, line 3: the 2 rows above this header were not read",
	}
	if !slices.EqualFunc(in.committed, want, strings.HasPrefix) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(in.committed, "\n"), strings.Join(want, "\n"))
	}
	// What comes later is read whatever its name, a changed file is reported, and an empty file is once there is something in it.
	in.committed = nil
	m.files["out/a.csv"] = []byte("id,v\n1,changed\n")
	m.files["out/Early.json"] = []byte(`{"id":12}`)
	m.files["out/empty.csv"] = []byte("id\n13")
	in.read(t, m, -1, map[string]string{})
	if want := []string{`{"id":12}`, "memory://bucket/out/a.csv, after 0 records: the file changed", `{"id":13}`}; !slices.EqualFunc(in.committed, want, strings.HasPrefix) {
		t.Errorf("later: %q, want %q", in.committed, want)
	}
}

// TestSpelling: values are read as the file writes them, numbers by what its beginning shows.
func TestSpelling(t *testing.T) {
	columns := record.Schema{{Name: "id", Type: record.BigInt}, {Name: "price", Type: record.Numeric}, {Name: "note", Type: record.Text},
		{Name: "list", Type: record.ArrayOf(record.BigInt)}, {Name: "day", Type: record.Date}}
	for text, want := range map[string]string{
		"id,price,day\n1,\"1,234\",05/12/2024\n2,5.5,31/12/2024\n":      `{"id":1,"price":1234,"day":"2024-12-05"}{"id":2,"price":5.5,"day":"2024-12-31"}`,
		"id,day\n1,05/12/2024\n":                                        `{"id":1,"day":"05/12/2024"}`,
		"\"id\",\"note\"\n\"1\",\"\"\n":                                 `{"id":1,"note":null}`,
		"id,note\n1,\"\"\n":                                             `{"id":1,"note":""}`,
		"id,list\n1,{}\n2,\"{1,2}\"\n3,\"[3]\"\n":                       `{"id":1,"list":"{}"}{"id":2,"list":"{1,2}"}{"id":3,"list":[3]}`,
		"id;price;note\n1.000;1.234;1.234\n2;-1.234.567,50;\n3;n/a;x\n": `{"id":1000,"price":1234,"note":"1.234"}{"id":2,"price":-1234567.50,"note":null}{"id":3,"price":"n/a","note":"x"}`,
		"id;price\n1;1.234\n2;5\n":                                      `{"id":1,"price":1.234}{"id":2,"price":5}`,
		"id;price\n1;1.234\n2;5,5\n3;5.5":                               `{"id":1,"price":1.234}{"id":2,"price":"5,5"}{"id":3,"price":5.5}`,
	} {
		r, err := openRecords(strings.NewReader(text), fileSpec{name: "a.csv", columns: columns})
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for value, err := r.next(); err == nil; value, err = r.next() {
			got += string(value)
		}
		if got != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

// TestSourceOnce kills the node at each call: every record is there once.
func TestSourceOnce(t *testing.T) {
	m := newMemory()
	n := 0
	for file := range 300 { // more than a position remembers
		var text strings.Builder
		for range file % 4 * 700 {
			fmt.Fprintf(&text, "{\"id\":%d}\n", n)
			n++
		}
		m.files[fmt.Sprintf("out/%04d.json", file)] = []byte(text.String())
	}
	in := &intake{positions: connect.Positions{}}
	for left := 1; left < 60; left += 3 {
		in.read(t, m, left, map[string]string{})
	}
	in.read(t, m, -1, map[string]string{})
	for i, text := range in.committed {
		var r struct{ ID int }
		if err := json.Unmarshal([]byte(text), &r); err != nil || r.ID != i {
			t.Fatalf("record %d is %s: %v", i, text, err)
		}
	}
	if len(in.committed) != n {
		t.Errorf("%d records, want %d", len(in.committed), n)
	}
	for split, at := range in.positions {
		if len(split) > 200 || len(at) > 3000 {
			t.Errorf("the position of %s has %d bytes", split, len(at))
		}
	}
}
