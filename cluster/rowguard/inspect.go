package rowguard

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
)

// Writer is a client that appends to one table.
type Writer struct {
	table      *streamv1.Stream
	partitions int
	noUpdate   error // the refusal of an overwrite; nil: the client has UPDATE
	noDelete   error // the refusal of a tombstone; nil: the client has DELETE
}

// For returns the Writer that must inspect a client's batches, or nil if they need no inspection. Batches of fully privileged clients are inspected
// only for their keys, and only if the table has insert-only roles: a batch without keys conflicts with every conditional append, so a steady writer
// would starve those roles. The definition of an Avro table must already include the records' schemas.
func For(p *access.Policy, who access.Identity, table *streamv1.Stream, partitions int) *Writer {
	if len(table.PrimaryKey) == 0 {
		return nil
	}
	on := access.Object{Class: access.Relation, Name: table.Name, Kind: "table"}
	noUpdate, noDelete := p.Check(who, access.Update, on), p.Check(who, access.Delete, on)
	if noUpdate == nil && noDelete == nil && !access.HasInsertOnly(p.Grants(on)) {
		return nil
	}
	return &Writer{table: table, partitions: partitions, noUpdate: noUpdate, noDelete: noDelete}
}

// Unique returns a Writer whose records fail with Exists instead of overwriting a row.
func Unique(table *streamv1.Stream, partitions int) *Writer {
	return &Writer{table: table, partitions: partitions, noUpdate: fault.New(fault.Exists, "duplicate key")}
}

// InsertOnly reports whether the client's batches must be appended through Guard.Append.
func (w *Writer) InsertOnly() bool { return w != nil && w.noUpdate != nil }

// Batch is an inspected batch for one partition.
type Batch struct {
	Keys  []uint64 // hashes of the keys that the batch changes; see partition.AppendRequest.Keys
	Since ids.Tick // the condition of the append, set by Guard.Append
	Err   error    // the result of the append, set by the caller of Guard.Append

	writer *Writer
	fresh  *record.Delta // the primary keys that must not exist
}

// afterEveryGap is the tick at which Avro records are inspected. A schema ID that was unregistered so far may be registered before the table reads the
// record, so such a record must not pass as a dead letter.
const afterEveryGap ids.Tick = 1 << 62

// Inspect decodes a batch as the table will, and refuses what is forbidden whichever rows exist. raw and m are as for record.Decoder.Decode.
// Records that do not decode become dead letters and change no row.
func (w *Writer) Inspect(raw []byte, m formats.Meta) (*Batch, error) {
	width := len(w.table.PrimaryKey)
	decoder, err := formats.NewDecoder(w.table, append(slices.Clone(w.table.PrimaryKey), "_deleted"))
	if err != nil {
		return nil, err
	}
	rows := record.NewDelta(decoder.Schema(), 0)
	if w.table.Avro != nil {
		m.Tick = afterEveryGap
	}
	switch err := decoder.Decode(raw, m, rows, nil); {
	case fault.HasReason(err, formats.ReasonNewSchema) && w.noUpdate == nil && w.noDelete == nil:
		return &Batch{writer: w}, nil // no keys: the batch conflicts with every condition
	case fault.HasReason(err, formats.ReasonNewSchema):
		return nil, w.refusal(cmp.Or(w.noUpdate, w.noDelete), "a record's Avro schema is not registered, so its effect is unknown")
	case err != nil:
		return nil, err
	}
	b := &Batch{writer: w, fresh: record.NewDelta(decoder.Schema()[:width], 0)}
	keys := &record.Delta{N: rows.N, Cols: rows.Cols[:width]}
	exists := map[string]bool{} // after the batch's earlier records
	for i := range rows.N {
		key, deleted := keyOf(keys, i), rows.Cols[width].Bools[i]
		b.Keys = append(b.Keys, logformat.KeyHash(key))
		if deleted && w.noDelete != nil {
			return nil, w.refusal(w.noDelete, "the record with key %.100q deletes a row", key)
		}
		if w.noUpdate == nil {
			continue
		}
		// The condition protects a key only in the partition that the key belongs to.
		if p := ring.Partition(key, w.partitions); p != m.Partition {
			return nil, fault.New(fault.Invalid, "the row with key %.100q of table %q belongs in partition %d, not %d", key, w.table.Name, p, m.Partition).WithReason("MISPLACED_KEY")
		}
		existed, known := exists[string(key)]
		if existed && !deleted {
			return nil, w.overwrite(key)
		}
		if !known && !deleted {
			b.fresh.AppendRow(keys, i, 1)
		}
		exists[string(key)] = !deleted
	}
	return b, nil
}

// InspectBatch is Inspect for a batch of the gRPC protocol, or for several batches of one partition and schema that are committed together.
func (w *Writer) InspectBatch(parts ...*millracev1.Batch) (*Batch, error) {
	var raw []byte
	for _, b := range parts {
		records := b.Payload
		if b.Compression != millracev1.Compression_COMPRESSION_NONE {
			var err error
			if records, err = formats.Decompress(nil, records, b.Compression, int(b.UncompressedBytes)); err != nil {
				return nil, err
			}
		}
		raw = append(raw, records...)
		if b.Schema == nil { // otherwise the partition could pick a newer schema than the one that was checked
			b.Schema = &w.table.Schema
		}
	}
	return w.Inspect(raw, formats.Meta{Partition: ids.PartitionID(parts[0].Partition), Schema: *parts[0].Schema})
}

func keyOf(keys *record.Delta, i int) []byte {
	values := make([]record.Value, len(keys.Cols))
	for k := range values {
		values[k] = keys.Cols[k].Value(i)
	}
	return record.AppendKey(nil, values)
}

func (w *Writer) overwrite(key []byte) error {
	return w.refusal(w.noUpdate, "the record with key %.100q overwrites a row", key)
}

// refusal explains why a privilege is needed. denied names the missing grant.
func (w *Writer) refusal(denied error, format string, args ...any) error {
	e := fault.New(fault.KindOf(denied), "%v ("+format+")", append([]any{denied}, args...)...)
	e.On = w.table.Name
	return e
}
