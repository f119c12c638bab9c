package reading

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

const (
	// MaxKeyTerms is the most keys for which a read also has a filter, so that a node that scans the whole table returns only those rows.
	MaxKeyTerms = 64
	// MaxKeysPerRead bounds the keys of one read, which are sent to every node.
	MaxKeysPerRead = 4096
)

// KeyLookup names rows of a table by their primary keys.
type KeyLookup struct {
	Table   *sql.Object
	Key     []int         // the result of PrimaryKeyOf
	Rows    *record.Delta // has the table's columns, of which only those of the key are read
	Records [][]byte      // the record key of each row
	Whole   bool          // selects all columns instead of only those of the key
}

// KeyedRows holds the stored rows that a KeyLookup has found.
type KeyedRows struct {
	At   map[string]int // positions in Rows, by record key
	Rows *record.Delta
}

// PrimaryKeyOf returns the positions of a table's primary key columns, in the order of a record's key.
func PrimaryKeyOf(table *sql.Object) (key []int) {
	for _, name := range table.Stream.PrimaryKey {
		key = append(key, table.Columns.Index(name))
	}
	return key
}

// RecordKeys returns the record key of each row. key has the positions of the primary key's columns in rows.
func RecordKeys(rows *record.Delta, key []int) [][]byte {
	keys, values := make([][]byte, rows.N), make([]record.Value, len(key))
	for i := range keys {
		for k, col := range key {
			values[k] = rows.Cols[col].Value(i)
		}
		keys[i] = record.AppendKey([]byte{}, values) // not nil, even for the empty key
	}
	return keys
}

// ReadKeys looks up rows at the snapshot's tick.
func (gw *Gateway) ReadKeys(ctx context.Context, snap *Snapshot, q KeyLookup) (*KeyedRows, error) {
	found := &KeyedRows{At: map[string]int{}}
	if q.Rows.N == 0 {
		return found, nil
	}
	schema, at := q.Table.Columns, q.Key // at has the positions of the key columns in schema
	if !q.Whole {
		schema, at = nil, nil
		for i, k := range q.Key {
			schema, at = append(schema, q.Table.Columns[k]), append(at, i)
		}
	}
	found.Rows = record.NewDelta(schema, 0)
	memory := gw.queries.Begin(ctx)
	defer memory.End()
	for from := 0; from < q.Rows.N; from += MaxKeysPerRead {
		to := min(from+MaxKeysPerRead, q.Rows.N)
		p := q.plan(gw.catalog(), from, to, schema, at)
		var wanted map[string]bool // built on demand, because an INSERT usually finds no row
		err := gw.Query(ctx, p, snap, func(d *record.Delta) error {
			if wanted == nil {
				wanted = make(map[string]bool, to-from)
				for _, k := range q.Records[from:to] {
					wanted[string(k)] = true
				}
			}
			before := found.Rows.Bytes()
			found.add(d, at, wanted)
			return memory.Add(found.Rows.Bytes() - before)
		})
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

// add keeps the wanted rows of d. at has the positions of the key columns.
func (f *KeyedRows) add(d *record.Delta, at []int, wanted map[string]bool) {
	values := make([]record.Value, len(at))
	for i := range d.N {
		for k, col := range at {
			values[k] = d.Cols[col].Value(i)
		}
		if key := string(record.AppendKey(nil, values)); wanted[key] {
			f.At[key] = f.Rows.N
			f.Rows.AppendRow(d, i, 1)
		}
	}
}

// plan returns a plan that looks up the keys of q.Rows[from:to].
func (q KeyLookup) plan(c *catalogcache.Snapshot, from, to int, schema record.Schema, at []int) *plan.Plan {
	scan := &plan.Scan{Kind: plan.ScanView, Object: q.Table.ID, Name: q.Table.Name}
	for _, f := range schema {
		scan.Columns = append(scan.Columns, f.Name)
	}
	width := len(q.Table.Key)
	values := make([]record.Value, (to-from)*width)
	var placed []byte
	if to-from > 1 {
		scan.Keys = make([]plan.KeyRead, 0, to-from)
	}
	for i := from; i < to; i++ {
		key := values[(i-from)*width:][:width:width]
		for k, col := range q.Table.Key {
			key[k] = q.Rows.Cols[col].Value(i)
		}
		if to-from == 1 {
			scan.KeyPrefix = key
			break
		}
		// With a composite key, the row's partition differs from its record's.
		placed = record.AppendPartitionKey(placed[:0], q.Rows, q.Table.Key, i)
		scan.Keys = append(scan.Keys, plan.KeyRead{Partition: uint32(c.RowPartition(q.Table.ID, placed)), Key: key})
	}
	if to-from > MaxKeyTerms {
		return ScanWhere(scan, schema, nil)
	}
	return ScanWhere(scan, schema, &plan.Filter{Pred: q.oneOf(from, to, schema, at)})
}

// oneOf returns a predicate that matches the keys of q.Rows[from:to]. at has the positions of the key columns in schema.
func (q KeyLookup) oneOf(from, to int, schema record.Schema, at []int) plan.Expr {
	var any []plan.Expr
	for i := from; i < to; i++ {
		var all []plan.Expr
		for k, col := range q.Key {
			v := q.Rows.Cols[col].Value(i)
			all = append(all, plan.Expr{Kind: plan.ExprCall, Func: "eq", Type: record.Boolean, Args: []plan.Expr{
				{Kind: plan.ExprCol, Type: schema[at[k]].Type, Col: at[k]}, {Kind: plan.ExprConst, Type: schema[at[k]].Type, Const: &v},
			}})
		}
		any = append(any, Logical(plan.ExprAnd, all))
	}
	return Logical(plan.ExprOr, any)
}

// ScanWhere returns a plan that gathers the rows of a scan, whose columns are schema. The partitions apply filter, unless it is nil.
func ScanWhere(scan *plan.Scan, schema record.Schema, filter *plan.Filter) *plan.Plan {
	ops := []plan.Op{{Kind: plan.OpScan, Schema: schema, Scan: scan}}
	if filter != nil {
		ops = append(ops, plan.Op{Kind: plan.OpFilter, Inputs: []int{0}, Schema: schema, Filter: filter})
	}
	return &plan.Plan{Version: plan.AdHocVersion, Output: schema, Stages: []plan.Stage{
		{Ops: ops, Exchange: &plan.Exchange{Key: []int{}, Gather: true}},
		{Ops: []plan.Op{{Kind: plan.OpInput, Schema: schema, Input: &plan.Input{}}}},
	}}
}

// Logical joins one or more predicates with plan.ExprAnd or plan.ExprOr.
func Logical(kind plan.ExprKind, args []plan.Expr) plan.Expr {
	if len(args) == 1 {
		return args[0]
	}
	return plan.Expr{Kind: kind, Type: record.Boolean, Args: args}
}
