package files

import (
	"encoding/json"
	"fmt"

	"github.com/parquet-go/parquet-go"
)

// partitionType is the Avro record in which a manifest stores the partition values of one spec. The sink copies the record and the values from
// existing manifests, so it can delete from and compact the files of any spec.
type partitionType struct {
	spec   int32
	schema string
	names  []string
}

func newPartitionType(spec int32, schema []byte) (*partitionType, error) {
	var r avroRecord
	err := json.Unmarshal(schema, &r)
	t := &partitionType{spec: spec, schema: string(schema)}
	for _, f := range r.Fields {
		t.names = append(t.names, f.Name)
	}
	return t, err
}

type avroRecord struct {
	Fields []struct {
		Name string
		Type json.RawMessage
	}
}

// avroFieldType returns the type of a record's field, or nil.
func avroFieldType(schema []byte, name string) []byte {
	var r avroRecord
	_ = json.Unmarshal(schema, &r) // other types have no fields
	for _, f := range r.Fields {
		if f.Name == name {
			return f.Type
		}
	}
	return nil
}

// tuple identifies a partition. Its values have Avro's primitive types.
type tuple struct {
	typ    *partitionType
	values []any
}

func (t *partitionType) tuple(record map[string]any) tuple {
	out := tuple{typ: t}
	for _, name := range t.names {
		out.values = append(out.values, record[name])
	}
	return out
}

func (t tuple) record() map[string]any {
	record := make(map[string]any, len(t.values))
	for i, name := range t.typ.names {
		record[name] = t.values[i]
	}
	return record
}

// appendKey appends a text that differs between the partitions of one spec.
func (t tuple) appendKey(dst []byte) []byte {
	for _, v := range t.values {
		dst = fmt.Appendf(dst, "%#v,", v)
	}
	return dst
}

// fieldSummary describes the values of a partition field in a manifest, so that readers can skip the manifest.
type fieldSummary struct {
	HasNull bool    `avro:"contains_null"`
	HasNaN  *bool   `avro:"contains_nan"`
	Lower   *[]byte `avro:"lower_bound"`
	Upper   *[]byte `avro:"upper_bound"`
}

// summarize returns nil if the order of a field's values does not follow from their Avro type.
func (t *partitionType) summarize(entries []manifestEntry) *[]fieldSummary {
	out := make([]fieldSummary, len(t.names))
	for i, name := range t.names {
		r := valueRange{lower: []byte{}, upper: []byte{}}
		for _, e := range entries {
			switch e.File.Partition[name].(type) {
			case nil, string, bool:
			case int32:
				r.kind = kindInt
			case int64:
				r.kind = kindLong
			default:
				return nil
			}
			r.add(parquet.ValueOf(e.File.Partition[name]))
		}
		if out[i] = (fieldSummary{HasNull: r.nulls > 0, HasNaN: new(false)}); r.values > 0 {
			out[i].Lower, out[i].Upper = &r.lower, &r.upper
		}
	}
	return &out
}
