package sqlservice

import (
	"fmt"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// parameters converts the values of a request. Text and NULL have no type yet, like a literal in quotes, so they can stand for any type.
func parameters(given []*millracev1.Value) ([]record.Value, error) {
	values := make([]record.Value, len(given))
	for i, v := range given {
		var t record.Type
		switch v.GetKind().(type) {
		case *millracev1.Value_Boolean:
			t = record.Boolean
		case *millracev1.Value_Bigint:
			t = record.BigInt
		case *millracev1.Value_DoublePrecision:
			t = record.Double
		case *millracev1.Value_Bytea:
			t = record.Bytea
		case *millracev1.Value_TimestamptzUs:
			t = record.TimestampTZ
		case *millracev1.Value_Text:
			t = record.Text
		}
		value, err := record.FromProto(record.Field{Type: t}, v)
		if us := v.GetTimestamptzUs(); (us < record.MinTimestamp || us > record.MaxTimestamp) && !record.IsInfinite(us) {
			err = record.TimestampRangeError(fmt.Sprint(us))
		}
		if err != nil {
			return nil, fmt.Errorf("parameter $%d: %w", i+1, err)
		}
		if values[i] = value; t == record.Text {
			values[i].Type = record.Unknown
		}
	}
	return values, nil
}
