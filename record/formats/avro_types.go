package formats

import (
	"cmp"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/avro"
)

var (
	avroTimes   = map[avro.Temporal]record.Type{avro.Date: record.Date, avro.TimeOfDay: record.Time, avro.Timestamp: record.TimestampTZ, avro.LocalTimestamp: record.Timestamp}
	avroLogical = map[string]record.Type{"decimal": record.Numeric, "uuid": record.UUID, "duration": record.IntervalT, avro.LogicalJSON: record.JSONB}
	avroKinds   = map[avro.Kind]record.Type{
		avro.Boolean: record.Boolean, avro.Int: record.BigInt, avro.Long: record.BigInt, avro.Float: record.Double, avro.Double: record.Double,
		avro.String: record.Text, avro.Enum: record.Text, avro.Bytes: record.Bytea, avro.Fixed: record.Bytea,
	}
)

// AvroScalarType returns the widest column type for the values of an Avro type, or Unknown for a nested type or a union.
func AvroScalarType(t *avro.Type) record.Type {
	return cmp.Or(avroTimes[t.Temporal()], avroLogical[t.Logical], avroKinds[t.Kind])
}
