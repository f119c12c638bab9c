package files

import (
	"reflect"
	"testing"
)

// A compaction copies the entries of manifests, and compares their partition values with those that it has computed.
func TestManifestKeepsPartitionValues(t *testing.T) {
	typ, err := newPartitionType(0, []byte(`{"type": "record", "name": "r102", "fields": [
		{"name": "day", "type": ["null", {"type": "int", "logicalType": "date"}]},
		{"name": "at", "type": ["null", {"type": "long", "logicalType": "timestamp-micros"}]},
		{"name": "price", "type": ["null", {"type": "fixed", "name": "d", "size": 2, "logicalType": "decimal", "precision": 4, "scale": 2}]},
		{"name": "id", "type": ["null", {"type": "fixed", "name": "u", "size": 16, "logicalType": "uuid"}]}]}`))
	if err != nil {
		t.Fatal(err)
	}
	files := &tableFiles{store: newMemory(), folder: "t"}
	for _, values := range [][]any{{int32(-1), int64(-1), []byte{0xff, 0x7f}, []byte("0123456789abcdef")}, {nil, nil, nil, nil}} {
		var entry manifestEntry
		entry.File.Partition = tuple{typ, values}.record()
		url, _, err := writeAvro(t.Context(), files, "manifest.avro", manifestSchema(typ), nil, []manifestEntry{entry})
		if err != nil {
			t.Fatal(err)
		}
		var got []any
		err = readAvro(t.Context(), files, url, func(e manifestEntry, _ []byte) error {
			got = typ.tuple(e.File.Partition).values
			return nil
		})
		if err != nil || !reflect.DeepEqual(got, values) {
			t.Errorf("got %#v (%v), want %#v", got, err, values)
		}
	}
}
