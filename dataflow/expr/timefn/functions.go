package timefn

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/record"
)

// Functions returns the date and time functions.
func Functions() kernel.Family {
	return kernel.Family{
		Scalar:    []map[string]kernel.Impl{timeImpls, fieldImpls, dateImpls, zoneImpls, overlapsImpls},
		Localized: localImpls,
		Sets: map[string]kernel.SetImpl{
			"generate_series(timestamptz, timestamptz, interval)": kernel.StatelessSet(timeSeries, record.TimestampTZ),
			"generate_series(timestamp, timestamp, interval)":     kernel.StatelessSet(timeSeries, record.Timestamp),
		},
	}
}
