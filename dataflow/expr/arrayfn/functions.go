package arrayfn

import "github.com/millrace/millrace/dataflow/expr/kernel"

// Functions returns the array functions.
func Functions() kernel.Family {
	return kernel.Family{
		Scalar: []map[string]kernel.Impl{arrayImpls},
		Sets:   unnestFunctions(),
	}
}
