package formatfn

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/record"
)

// Functions returns the functions that format and parse values by a pattern.
func Functions() kernel.Family {
	return kernel.Family{
		Scalar: []map[string]kernel.Impl{formatImpls, parseTimeImpls, numberCharImpls, formatIntervalImpls},
		Localized: map[string]func(*record.Locale) kernel.Impl{
			"to_char(timestamptz, text)": func(l *record.Locale) kernel.Impl { return kernel.NullIfInfinite(0, toChar(timeFormat{clocks: l})) },
			"to_timestamp(text, text)":   func(l *record.Locale) kernel.Impl { return patternCall(l, record.RoundTimestamp) },
		},
	}
}
