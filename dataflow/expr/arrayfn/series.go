package arrayfn

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/record"
)

// unnestFunctions returns unnest for every array type.
func unnestFunctions() map[string]kernel.SetImpl {
	m := map[string]kernel.SetImpl{}
	for _, t := range record.Types() {
		if t.IsArray() {
			m["unnest("+t.String()+")"] = kernel.SetImpl{Columns: []record.Type{t.Elem()}, New: func(*kernel.SetCall) kernel.SetFunc { return arraySeries(t.Elem()) }}
		}
	}
	return m
}

func arraySeries(elem record.Type) kernel.SetFunc {
	elems := record.NewColumn(elem, 0)
	return func(s *kernel.SetCall, i int, next func() bool) error {
		if s.AnyNull(i) {
			return nil
		}
		elems.Reset()
		if err := record.DecodeArray(s.Bytes(0, i), &elems); err != nil {
			return err
		}
		for e := range elems.N {
			s.Elements[0].AppendFrom(&elems, e)
			if !next() {
				break
			}
		}
		return nil
	}
}
