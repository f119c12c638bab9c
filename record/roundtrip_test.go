package record_test

import (
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/prototest"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/jsonscan"
)

// TestEncodeDecode writes rows as records of each format and reads them back.
func TestEncodeDecode(t *testing.T) {
	set := prototest.Compile(t, `syntax = "proto3"; package test; import "google/protobuf/timestamp.proto"; import "google/protobuf/struct.proto";
		message M { optional bool c0 = 1; optional sint64 c1 = 2; optional double c2 = 3; optional string c3 = 4; optional string c4 = 5;
		optional bytes c5 = 6; google.protobuf.Timestamp c6 = 7; optional string c7 = 8; optional string c8 = 9;
		optional string c9 = 10; optional string c10 = 11; optional string c11 = 12; optional string c12 = 13;
		optional string c14 = 14; optional string c15 = 15; optional string c16 = 16; optional string c17 = 17;
		optional string c18 = 18; optional string c19 = 19; }`)
	for _, format := range []string{formats.JSON, formats.CSV, formats.Protobuf} {
		t.Run(format, func(t *testing.T) {
			s := &streamv1.Stream{Name: "s", Format: format, DescriptorSet: set, Message: "test.M", Reading: record.NewestReading()}
			var schema record.Schema
			var names []string
			for i, typ := range record.AllTypes {
				if (typ.IsArray() || typ == record.Row) && format == formats.Protobuf {
					continue
				}
				name := "c" + strconv.Itoa(i)
				s.Columns = append(s.Columns, &millracev1.Column{Name: name, Type: typ.String(), Declared: record.FieldOf(name, typ).Declared.String()})
				schema = append(schema, record.FieldOf(name, typ))
				names = append(names, name)
			}
			enc, err := formats.NewEncoder(s)
			if err != nil {
				t.Fatal(err)
			}
			dec, err := formats.NewDecoder(s, names)
			if err != nil {
				t.Fatal(err)
			}
			rapid.Check(t, func(t *rapid.T) {
				d := record.NewDelta(schema, 0)
				for k := range d.Cols {
					v := record.SomeValue(t, schema[k].Type, true)
					if v.Type == record.JSONB && string(v.Bytes) == "null" && format == formats.JSON {
						v.Null = true // JSON's null is SQL's NULL
					}
					if v.Type.IsArray() && !v.Null {
						v.Bytes = record.AsText(v.Type, v.Bytes, format == formats.JSON)
					}
					d.Cols[k].AppendValue(v)
				}
				d.N = 1
				value, err := enc.Encode([]byte("before"), d, 0)
				if err != nil {
					t.Fatal(err)
				}
				value = value[len("before"):]
				if format == formats.JSON {
					if err := jsonscan.CheckObject(value); err != nil {
						t.Fatalf("%s: %v", value, err)
					}
				}
				var b formats.BatchBuilder
				b.Add(nil, false, value)
				got := record.NewDelta(schema, 0)
				err = dec.Decode(b.Payload(), formats.Meta{}, got, func(_ ids.Offset, _ []byte, _ bool, value []byte, err error) {
					t.Fatalf("%q is dead: %v", value, err)
				})
				if err != nil {
					t.Fatal(err)
				}
				record.SameDelta(t, got, d)
			})
		})
	}
}

// A changelog stores its relation's values in this way, and must lose none.
func TestExactJSONDecodesToTheSameValue(t *testing.T) {
	fields := record.Schema{}
	for _, typ := range record.AllTypes {
		fields = append(fields, record.FieldOf("c", typ))
	}
	withJSON, _ := record.ParseDeclared("struct<doc jsonb,docs jsonb[],at timestamp,day date,shape geometry>")
	fields = append(fields, record.Field{Name: "c", Type: record.Row, Declared: withJSON})
	for _, f := range fields {
		t.Run(f.Type.String(), func(t *testing.T) {
			column := &millracev1.Column{Name: f.Name, Type: f.Type.String(), Declared: f.Declared.String()}
			dec, err := formats.NewDecoder(&streamv1.Stream{Format: formats.JSON, Reading: record.NewestReading(), Columns: []*millracev1.Column{column}}, []string{f.Name})
			if err != nil {
				t.Fatal(err)
			}
			rapid.Check(t, func(t *rapid.T) {
				v := record.SomeValue(t, f.Type, false)
				if f.Type == record.Row {
					v.Bytes = record.SomeRow(t, f.Declared.Fields)
				} else if f.Type.IsArray() {
					v.Bytes = record.AsText(v.Type, v.Bytes, false)
				}
				want, got := record.NewDelta(record.Schema{f}, 0), record.NewDelta(record.Schema{f}, 0)
				want.Cols[0].AppendValue(v)
				want.N = 1
				var b formats.BatchBuilder
				b.Add(nil, false, append(formats.AppendExactJSON([]byte(`{"c":`), f, &want.Cols[0], 0), '}'))
				err := dec.Decode(b.Payload(), formats.Meta{}, got, func(_ ids.Offset, _ []byte, _ bool, value []byte, err error) {
					t.Fatalf("%s is a dead letter: %v", value, err)
				})
				if err != nil {
					t.Fatal(err)
				}
				record.SameDelta(t, got, want)
			})
		})
	}
}
