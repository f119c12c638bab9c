package columnscan

import (
	"encoding/binary"
	"hash/fnv"
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/columnar"
	"github.com/millrace/millrace/record/formats"
)

// decodingVersion is part of every signature. Raise it when a release decodes existing records differently, or stores other columns:
// files of another version are ignored and rebuilt.
const decodingVersion = 1

// visibleColumn has the offset at which each row becomes visible. No column of a stream has this name.
const visibleColumn = ""

// hiddenColumns are all columns that a decoder adds to those of a stream.
var hiddenColumns = []string{
	plan.ColOffset, plan.ColTick, plan.ColTime, plan.ColTimestamp, plan.ColArrival, plan.ColHeaders, plan.ColKey, plan.ColPartition, plan.ColWatermark,
}

// Applies reports whether the column files of a stream can have rows.
func Applies(def *streamv1.Stream) bool {
	shadows := func(c *millracev1.Column) bool {
		return c.Name == visibleColumn || slices.Contains(hiddenColumns, c.Name)
	}
	return def.Format != formats.Raw && def.Source == nil && len(def.PrimaryKey) == 0 && !slices.ContainsFunc(def.Columns, shadows) &&
		!slices.ContainsFunc(def.Schemas, func(s *millracev1.Schema) bool { return slices.ContainsFunc(s.Columns, shadows) })
}

// Range describes the batches of a file: those that become visible from From up to End. A transaction becomes visible at its commit marker.
type Range struct {
	From, End ids.Offset
	// Lowest is the first offset of the earliest transaction, which may precede From, or End if there is none. The file must not be used
	// once retention has passed it.
	Lowest ids.Offset
	// Short reports that the file ends only because the log did. A longer one may replace it.
	Short bool
	// Omitted reports that the file has no rows, because the batches do not fit into one or the stream has no columns.
	Omitted bool

	schema    uint32
	signature uint64
}

// storedRange is the encoding of a Range, in a file's metadata.
type storedRange struct {
	From, End, Lowest, Signature uint64
	Schema                       uint32
	Short, Omitted               bool
}

func (r *Range) encode() ([]byte, error) {
	return binary.Append(nil, binary.LittleEndian, storedRange{uint64(r.From), uint64(r.End), uint64(r.Lowest), r.signature, r.schema, r.Short, r.Omitted})
}

func decodeRange(metadata []byte) (r Range, ok bool) {
	var s storedRange
	n, err := binary.Decode(metadata, binary.LittleEndian, &s)
	r = Range{ids.Offset(s.From), ids.Offset(s.End), ids.Offset(s.Lowest), s.Short, s.Omitted, s.Schema, s.Signature}
	return r, err == nil && n == len(metadata)
}

// RangeOf returns the range of a file, whichever definition it was built for. Errors: those of the file; Corrupted.
func RangeOf(file io.ReaderAt, size int64) (Range, error) {
	var reader columnar.Reader
	err := reader.Open(file, size)
	r, _ := decodeRange(reader.Metadata) // an unknown range begins at 0
	return r, err
}

// hasSchemaOf reports whether the stream has the schema of the range's batches.
func (r *Range) hasSchemaOf(def *streamv1.Stream) bool {
	return r.schema == def.Schema || def.Log == 0 && int(r.schema) < len(def.Schemas)
}

// Inspect is Scanner.Open for a caller that does not read the rows.
func Inspect(def *streamv1.Stream, file io.ReaderAt, size int64) (r Range, current bool, err error) {
	var reader columnar.Reader
	if err := reader.Open(file, size); err != nil {
		return r, false, err
	}
	r, ok := decodeRange(reader.Metadata)
	return r, ok && r.hasSchemaOf(def) && r.signature == signature(def, r.schema), nil
}

// signature hashes everything that may affect how the batches with a schema are decoded. A batch keeps its schema, so adding or dropping
// a column leaves the files valid. Fields are removed by name, so that a new field counts until it is listed here.
func signature(def *streamv1.Stream, schema uint32) uint64 {
	then := proto.CloneOf(formats.SchemaAt(def, schema))
	then.Name, then.RetentionUs, then.RetentionBytes, then.IdleUs, then.QuietAfterUs, then.Truncated = "", 0, 0, 0, 0, false
	// These affect only _watermark and _partition, which are not stored.
	then.WatermarkDelayUs, then.MaxBehindUs, then.InheritedEventTimes, then.EventTimesTick, then.Topic = 0, 0, nil, 0, nil
	then.EarlierTimeRules = nil
	then.Avro = nil // its schemas are pinned before a record is decoded, and never change
	if then.Schemas = nil; then.Schema == 0 {
		for _, c := range then.Columns {
			c.Number = 0 // the first ALTER numbers them
		}
	}
	encoded, _ := proto.MarshalOptions{Deterministic: true}.Marshal(then) // the definition came from the same encoding
	sum := fnv.New64a()
	sum.Write(append(encoded, decodingVersion))
	return sum.Sum64()
}
