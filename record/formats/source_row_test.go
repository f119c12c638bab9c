package formats

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/internal/sourcerow"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

var sourceKindOf = map[string]sourcerow.Kind{
	"boolean": sourcerow.Boolean, "bigint": sourcerow.Integer, "text": sourcerow.Text, "timestamp": sourcerow.Timestamp, "timestamptz": sourcerow.TimestampTZ,
}

// sourceValue returns NULL or a sample as a source passes it to Layout.AppendRow. It need not fit the column's declaration.
func (c *columnSample) sourceValue(random *rand.Rand) []byte {
	text := []byte(c.texts[random.IntN(len(c.texts))])
	switch kind := sourceKindOf[c.typ]; {
	case random.IntN(6) == 0:
		return nil
	case kind == sourcerow.TimestampTZ:
		return append(text, "+00"...)
	case kind == sourcerow.JSON && c.typ != "jsonb" && (c.typ != "numeric" || text[len(text)-1] > '9'):
		return sourcerow.AppendString(nil, text)
	}
	return text
}

// bothSourceBatches encodes the same random rows, tombstones and dead letters as a source does, and as JSON alone.
func bothSourceBatches(t *testing.T, random *rand.Rand, s *streamv1.Stream, samples []columnSample) (binary, json []byte, direct int) {
	var columns []sourcerow.Column
	for _, c := range s.Columns {
		columns = append(columns, sourcerow.Column{Name: record.AppendJSONString(nil, []byte(c.Name)), Kind: sourceKindOf[c.Type]})
	}
	layout := sourcerow.NewLayout(columns)
	d, err := NewDecoder(s, []string{"id"})
	if err != nil {
		t.Fatal(err)
	}
	var b, j recordbatch.Builder
	b.ResetRows(layout)
	j.Reset(recordbatch.Plain(recordbatch.Snappy))
	for id := range 12 {
		r := recordbatch.Record{OffsetDelta: int32(id), Timestamp: int64(1000 + id), Key: []byte(strconv.Itoa(id))}
		values := [][]byte{r.Key}
		for k := range samples {
			values = append(values, samples[k].sourceValue(random))
		}
		row, size, ok := layout.AppendRow(nil, values)
		if !ok || random.IntN(6) == 0 {
			if r.Value = [][]byte{nil, {}, []byte(`{"id":3}`)}[random.IntN(3)]; random.IntN(3) == 0 {
				r.Headers.Add(RejectedHeader, []byte("why"))
			}
			b.Add(&r)
			j.Add(&r)
			continue
		}
		if d.DecodeSourceRow(layout, row, record.NewDelta(d.Schema(), 1)) {
			direct++
		}
		r.Value = row
		b.AddRow(&r, size)
		if r.Value, err = layout.AppendJSON(nil, row); err != nil {
			t.Fatal(err)
		}
		j.Add(&r)
	}
	if b.Bytes() != j.Bytes() {
		t.Fatalf("the batch counts as %d bytes, want %d", b.Bytes(), j.Bytes())
	}
	if binary, err = b.Body(); err == nil {
		json, err = j.Body()
	}
	if err != nil {
		t.Fatal(err)
	}
	return binary, json, direct
}

// Every reader gets from a source's binary rows what it gets from their JSON.
func TestSourceRowsEqualJSON(t *testing.T) {
	all, direct := columnSamples(), 0
	for seed := range uint64(400) {
		random := rand.New(rand.NewPCG(seed, 1))
		samples := []columnSample{all[int(seed)%len(all)]}
		for range random.IntN(4) * random.IntN(4) {
			samples = append(samples, all[random.IntN(len(all))])
		}
		s := randomTable(random, samples)
		binary, json, n := bothSourceBatches(t, random, s, samples)
		direct += n
		if got, err := recordbatch.RestoreRows(binary); err != nil || !bytes.Equal(got, json) {
			t.Fatalf("seed %d: the restored batch is\n%q, %v; want\n%q", seed, got, err, json)
		}
		if _, err := recordbatch.Check(binary, true, recordbatch.MaxUnpackedBytes); err == nil {
			t.Fatalf("seed %d: a producer could send binary rows", seed)
		}
		if seed%3 == 0 {
			chosen := func(delta int32) bool { return delta%3 == 0 }
			binary, _ = recordbatch.Without(binary, chosen)
			json, _ = recordbatch.Without(json, chosen)
		}
		for i, reader := range readersOf(t, s) {
			columns := slices.DeleteFunc(columnNames(reader), func(string) bool { return random.IntN(5) == 0 })
			if reader.PrimaryKey != nil {
				columns = append(columns, deletedField)
			}
			meta := Meta{BaseOffset: 100, Kafka: true}
			got, err := decodeAll(t, reader, columns, binary, meta)
			want, wantErr := decodeAll(t, reader, columns, json, meta)
			if got != want || err != nil || wantErr != nil {
				t.Fatalf("seed %d: reader %d of %q gets\n%s%v; want\n%s%v", seed, i, json, got, err, want, wantErr)
			}
		}
	}
	if direct < 1000 {
		t.Errorf("only %d rows were decoded without their JSON", direct)
	}
}
