package formats

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// FuzzParseRecords compares ParseRecords, Cut and Iter with protobuf's library: for any input, both fail or both find the same records.
func FuzzParseRecords(f *testing.F) {
	records := []*millracev1.Record{
		{Value: []byte("v")}, {Key: []byte{}, Value: bytes.Repeat([]byte("x"), 200)},
		{Key: []byte("k"), Value: []byte("v"), Headers: []*millracev1.Header{{Name: "a", Value: []byte{}}, {Name: "b"}}}, {},
	}
	for n := range records {
		encoded, _ := proto.Marshal(&millracev1.Records{Records: records[:n+1]})
		f.Add(encoded, uint8(60*n))
		f.Add(encoded[:len(encoded)-1], uint8(0))
		f.Add(AppendBlank(encoded, 4), uint8(0))
	}
	f.Add([]byte("\n\x0b\x1a\x03\n\x01h\x12\x01v\n\x01k"), uint8(0)) // the fields are in reverse order
	f.Fuzz(func(t *testing.T, encoded []byte, size uint8) {
		want, got := &millracev1.Records{}, &millracev1.Records{}
		wantErr := proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(encoded, want)
		rest, err := ParseRecords(encoded)
		if (err == nil) != (wantErr == nil) {
			t.Fatalf("got %v, want %v", err, wantErr)
		}
		for rest.Count() > 0 {
			head := rest.Cut(int(size), true)
			if head.Count() > 1 && head.Bytes() > int(size) || CheckRecords(head.Payload(), head.Count()) != nil {
				t.Fatalf("Cut(%d) returns %d records in %q", size, head.Count(), head.Payload())
			}
			for it := NewIter(head.Payload()); it.Next(); {
				r := &millracev1.Record{Value: it.Value()}
				r.Key, _ = it.Key()
				for name, value := range it.Headers().All() {
					r.Headers = append(r.Headers, &millracev1.Header{Name: string(name), Value: value})
				}
				got.Records = append(got.Records, r)
			}
		}
		if err == nil && !proto.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
