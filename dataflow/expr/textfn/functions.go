package textfn

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/record"
)

// Functions returns the functions of strings, binary strings and network addresses.
func Functions() kernel.Family {
	return kernel.Family{
		Scalar: []map[string]kernel.Impl{textImpls, padImpls, likeImpls, searchImpls, bytesImpls, hashImpls, bitsImpls, networkImpls, quoteImpls, unicodeImpls},
		Sets: map[string]kernel.SetImpl{
			"string_to_table(text, text)":       kernel.StatelessSet(stringToTable, record.Text),
			"string_to_table(text, text, text)": kernel.StatelessSet(stringToTable, record.Text),
		},
	}
}
