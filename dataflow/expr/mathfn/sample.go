package mathfn

import (
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
)

var sampleImpls = map[string]kernel.Impl{
	"in_sample(bytea, double precision, double precision)": kernel.Ternary(kernel.GetBytes, kernel.GetFloat, kernel.GetFloat, kernel.SetBool, inSample),
}

var (
	errSamplePercent = fault.SQL(fault.Invalid, "2202H", "sample percentage must be between 0 and 100")
	errSampleSeed    = fault.SQL(fault.Invalid, "2202G", "the seed of TABLESAMPLE must not be null or NaN")
)

// inSample decides whether TABLESAMPLE chooses a row. For one seed, a larger sample contains a smaller one.
func inSample(identity []byte, percent, seed float64) (bool, error) {
	switch {
	case !(percent >= 0 && percent <= 100):
		return false, errSamplePercent
	case math.IsNaN(seed):
		return false, errSampleSeed
	}
	var hash xxhash.Digest
	hash.ResetWithSeed(math.Float64bits(seed))
	_, _ = hash.Write(identity) // it cannot fail
	return float64(hash.Sum64()>>11)/(1<<53) < percent/100, nil
}
