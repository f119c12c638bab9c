package geofn

import "github.com/millrace/millrace/dataflow/expr/kernel"

// Functions returns the spatial functions.
func Functions() kernel.Family {
	return kernel.Family{
		Scalar: []map[string]kernel.Impl{geometryImpls, cellImpls, distanceImpls},
	}
}
