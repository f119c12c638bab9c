package window

import "github.com/millrace/millrace/dataflow/operator"

func SetNodeBytes(op operator.Operator, limit int) {
	switch op := op.(type) {
	case *window:
		op.tree.SetNodeBytes(limit)
	case *rowSessions:
		op.tree.SetNodeBytes(limit)
	}
}
