package mathfn

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/record"
)

// Functions returns the arithmetic and mathematical functions.
func Functions() kernel.Family {
	return kernel.Family{
		Scalar: []map[string]kernel.Impl{intImpls, sampleImpls, floatImpls, numericImpls, divisorImpls, degreeImpls, bucketImpls, logarithmImpls},
		Sets: map[string]kernel.SetImpl{
			"generate_series(bigint, bigint)":            kernel.StatelessSet(intSeries, record.BigInt),
			"generate_series(bigint, bigint, bigint)":    kernel.StatelessSet(intSeries, record.BigInt),
			"generate_series(numeric, numeric, numeric)": kernel.StatelessSet(numericSeries, record.Numeric),
		},
	}
}
