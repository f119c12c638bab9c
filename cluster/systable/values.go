package systable

import (
	"time"

	"github.com/millrace/millrace/record"
)

// Text returns a parameter of type TEXT.
func Text(s string) record.Value { return record.Value{Type: record.Text, Bytes: []byte(s)} }

// BigInt returns a parameter of type BIGINT.
func BigInt(i int64) record.Value { return record.Value{Type: record.BigInt, Int: i} }

// Time returns a parameter of type TIMESTAMPTZ.
func Time(t time.Time) record.Value {
	return record.Value{Type: record.TimestampTZ, Int: t.UnixMicro()}
}
