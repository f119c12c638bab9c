package regexpfn

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/record"
)

// Functions returns the regular expression functions.
func Functions() kernel.Family {
	return kernel.Family{
		Scalar: []map[string]kernel.Impl{regexpFunctions()},
		Sets: map[string]kernel.SetImpl{
			"regexp_matches(text, text)":              regexpSeries(regexpMatches, record.ArrayOf(record.Text)),
			"regexp_matches(text, text, text)":        regexpSeries(regexpMatches, record.ArrayOf(record.Text)),
			"regexp_split_to_table(text, text)":       regexpSeries(regexpSplits, record.Text),
			"regexp_split_to_table(text, text, text)": regexpSeries(regexpSplits, record.Text),
		},
	}
}
