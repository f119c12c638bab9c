package sealing

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// Two more column files follow the one that has the rows. The first has a row for each batch, and the second one for each record.
//
// The metadata of the first is layoutVersion, and then varints: the source that predicts timestamps plus 1 or else 0, and the sources that
// templates refer to.
const layoutVersion = 1

var (
	batchSchema = record.Schema{
		{Name: "base", Type: record.BigInt},
		{Name: "records", Type: record.BigInt},
		{Name: "bytes", Type: record.BigInt}, // of the uncompressed payload
		{Name: "head", Type: record.Bytea},   // of a Kafka batch; otherwise empty
	}
	recordSchema = record.Schema{
		keyPart:     {Name: "key", Type: record.Bytea},
		valuePart:   {Name: "value", Type: record.Bytea},
		headersPart: {Name: "headers", Type: record.Bytea},
		rowColumn:   {Name: "row", Type: record.BigInt},       // -1 if the record has none
		timeColumn:  {Name: "timestamp", Type: record.BigInt}, // milliseconds after the predicted one
	}
)

const (
	baseColumn = iota
	recordsColumn
	bytesColumn
	headColumn
)

const (
	rowColumn = partKinds + iota
	timeColumn
)

// MaxBatchBytes bounds the uncompressed payload of a sealed batch, which must fit into a message however poorly it is compressed again.
const MaxBatchBytes = 4 << 20

var errDamaged = fault.New(fault.Corrupted, "a column file does not have the records of a sealed batch")

// predictedTime returns the timestamp in milliseconds that a row suggests for its Kafka record. times may be nil.
func predictedTime(times *source, row int32) int64 {
	if times == nil || row < 0 {
		return 0
	}
	return times.Values.Ints[times.Index(row)] / 1000
}
