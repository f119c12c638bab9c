package formats

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/prototest"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// TestDecode reads testdata/decode. Commands:
//
//	proto: a .proto file for the streams that follow
//	stream format=F [key=K] [primary=(...)] [watermark=COL delay=MICROS] [message=M]: "name type [as declared] [not null]" a line
//	decode columns=(...) [from=TIME]: a record a line ("quoted" as in Go; protobuf: text format, or hex:...); rows and dead ones come out
//	key: the keys of records
func TestDecode(t *testing.T) {
	datadriven.Walk(t, "testdata/decode", func(t *testing.T, path string) {
		var f decodeFile
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string { return f.run(t, d) })
	})
}

type decodeFile struct {
	set []byte
	s   *streamv1.Stream
}

func (f *decodeFile) run(t *testing.T, d *datadriven.TestData) string {
	switch d.Cmd {
	case "proto":
		f.set = prototest.Compile(t, d.Input)
		return ""
	case "stream":
		f.s = f.stream(d)
		if _, err := NewDecoder(f.s, nil); err != nil {
			return err.Error()
		}
		if _, err := NewEncoder(f.s); err != nil {
			return err.Error()
		}
		return ""
	case "decode":
		return f.decode(t, d)
	case "key":
		extract, err := NewKeyExtractor(f.s)
		if err != nil {
			return err.Error()
		}
		var out strings.Builder
		for line := range strings.SplitSeq(d.Input, "\n") {
			if key, ok := extract(f.value(t, d, line)); ok {
				fmt.Fprintf(&out, "%q\n", key)
			} else {
				out.WriteString("none\n")
			}
		}
		return out.String()
	}
	d.Fatalf(t, "unknown command")
	return ""
}

func (f *decodeFile) stream(d *datadriven.TestData) *streamv1.Stream {
	s := &streamv1.Stream{Name: "s", DescriptorSet: f.set}
	for _, a := range d.CmdArgs {
		switch a.Key {
		case "format":
			s.Format = a.Vals[0]
		case "key":
			s.Key = a.Vals[0]
		case "watermark":
			s.WatermarkColumn = a.Vals[0]
		case "delay":
			s.WatermarkDelayUs, _ = strconv.ParseInt(a.Vals[0], 10, 64)
		case "message":
			s.Message = a.Vals[0]
		case "reading":
			s.Reading = &millracev1.Reading{Version: record.ReadingLenient}
			for _, v := range a.Vals {
				if v == "whole" {
					s.Reading.AllValues = true
				} else if u, ok := record.ParseTimeUnit(v); ok {
					s.Reading.TimeUnit = u.String()
				} else {
					s.Reading.DateOrder = v
				}
			}
		case "primary":
			s.PrimaryKey = a.Vals
		}
	}
	for line := range strings.SplitSeq(d.Input, "\n") {
		name, typ, _ := strings.Cut(line, " ")
		typ, value, _ := strings.Cut(typ, " default ")
		typ, numbered := strings.CutSuffix(typ, " serial")
		typ, notNull := strings.CutSuffix(typ, " not null")
		typ, declared, _ := strings.Cut(typ, " as ")
		c := &millracev1.Column{Name: name, Type: typ, Declared: declared, NotNull: notNull, Default: value}
		if numbered {
			c.Identity = millracev1.Identity_IDENTITY_SERIAL
		}
		s.Columns = append(s.Columns, c)
	}
	return s
}

// value returns the record that a line stands for.
func (f *decodeFile) value(t *testing.T, d *datadriven.TestData, line string) []byte {
	if rest, ok := strings.CutPrefix(line, "hex:"); ok {
		b, err := hex.DecodeString(rest)
		if err != nil {
			d.Fatalf(t, "%v", err)
		}
		return b
	}
	if strings.HasPrefix(line, "go:") {
		s, err := strconv.Unquote(line[3:])
		if err != nil {
			d.Fatalf(t, "%s: %v", line, err)
		}
		return []byte(s)
	}
	if f.s.Format != Protobuf {
		return []byte(line)
	}
	m, err := newTestMessage(f.s)
	if err != nil {
		d.Fatalf(t, "%v", err)
	}
	msg := dynamicpb.NewMessage(m.desc)
	if err := (prototext.UnmarshalOptions{AllowPartial: true, Resolver: m.types}).Unmarshal([]byte(line), msg); err != nil {
		d.Fatalf(t, "%s: %v", line, err)
	}
	b, err := (proto.MarshalOptions{AllowPartial: true, Deterministic: true}).Marshal(msg)
	if err != nil {
		d.Fatalf(t, "%v", err)
	}
	return b
}

func (f *decodeFile) decode(t *testing.T, d *datadriven.TestData) string {
	var columns []string
	var all []string
	for _, c := range f.s.Columns {
		all = append(all, c.Name)
	}
	var from int64
	for _, a := range d.CmdArgs {
		switch a.Key {
		case "columns":
			columns = a.Vals
		case "from":
			from, _ = strconv.ParseInt(a.Vals[0], 10, 64)
		}
	}
	if columns == nil {
		columns = all
	}
	var b BatchBuilder
	for i, line := range strings.Split(d.Input, "\n") {
		var key []byte
		if i%2 == 1 { // every other record has a key of its own
			key = []byte{'k', byte('0' + i)}
		}
		if rest, ok := strings.CutPrefix(line, "tombstone "); ok {
			b.Add([]byte(rest), true, nil)
			continue
		}
		b.Add(key, i%2 == 1, f.value(t, d, line))
	}
	m := Meta{Partition: 3, BaseOffset: 100, Tick: 7_000_000, TimeMicros: 8_000_000}
	dec, err := NewDecoder(f.s, columns)
	if err != nil {
		return err.Error()
	}
	dec.MaxEventTime, dec.HasEventTime = from, from != 0
	var dead strings.Builder
	out := record.NewDelta(dec.Schema(), 0)
	if err := dec.Decode(b.Payload(), m, out, func(offset ids.Offset, _ []byte, _ bool, _ []byte, err error) {
		fmt.Fprintf(&dead, "dead %d: %v\n", offset, err)
	}); err != nil {
		return err.Error()
	}
	text := rows(out) + dead.String()
	if dec.HasEventTime {
		text += fmt.Sprintf("max event time %d\n", dec.MaxEventTime)
	}
	f.sameDead(t, b.Payload(), m, dead.String())
	return text
}

// sameDead checks that the same records are dead when no column is asked for.
func (f *decodeFile) sameDead(t *testing.T, raw []byte, m Meta, want string) {
	dec, err := NewDecoder(f.s, nil)
	if err != nil {
		t.Fatal(err)
	}
	var dead strings.Builder
	if err := dec.Decode(raw, m, record.NewDelta(nil, 0), func(offset ids.Offset, _ []byte, _ bool, _ []byte, err error) {
		fmt.Fprintf(&dead, "dead %d: %v\n", offset, err)
	}); err != nil {
		t.Fatal(err)
	}
	if dead.String() != want {
		t.Errorf("without columns these are dead:\n%swith all of them:\n%s", dead.String(), want)
	}
}

// rows prints a delta's rows; NULL as an empty field, texts in quotes.
func rows(d *record.Delta) string {
	var out strings.Builder
	for i := range d.N {
		for k := range d.Cols {
			if k > 0 {
				out.WriteString(" | ")
			}
			c := &d.Cols[k]
			switch {
			case c.Null(i):
				out.WriteString("NULL")
			case c.Type == record.Text:
				fmt.Fprintf(&out, "%q", c.At(i))
			default:
				out.Write(record.AppendText(nil, c, i))
			}
		}
		out.WriteByte('\n')
	}
	return out.String()
}

// testMessage is the message of a stream, for Google's library.
type testMessage struct {
	desc  protoreflect.MessageDescriptor
	types *dynamicpb.Types
}

func newTestMessage(s *streamv1.Stream) (m testMessage, err error) {
	var set descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(s.DescriptorSet, &set); err != nil {
		return m, err
	}
	file, err := protodesc.NewFile(set.File[0], protoregistry.GlobalFiles)
	if err != nil {
		return m, err
	}
	files := &protoregistry.Files{}
	return testMessage{file.Messages().ByName(protoreflect.FullName(s.Message).Name()), dynamicpb.NewTypes(files)}, files.RegisterFile(file)
}
