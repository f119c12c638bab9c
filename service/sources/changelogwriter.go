package sources

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
)

// The values of the column changelog_op, as in RisingWave.
const (
	opInsert       = 1
	opDelete       = 2
	opUpdateInsert = 3 // the new version of an updated row
	opUpdateDelete = 4 // the old version
)

// recordOverhead approximates the bytes that a record needs in memory or in a commit, apart from its key and value.
const recordOverhead = 64

// changelogWriter subscribes to a relation, and turns its changes into JSON records.
type changelogWriter struct {
	ctx      context.Context
	source   changelogSource
	to       connect.Intake
	columns  record.Schema // those of the relation that the changelog has
	members  [][]byte      // for each, the JSON text before its value
	picked   []int         // for each, its position in the relation
	snapshot bool          // the initial snapshot is being sent

	at      changelogPosition
	whole   ids.Tick       // the last tick whose changes have all been sent
	unit    int64          // bytes that were sent since the last position
	changes []rowChange    // of the current tick
	byRow   map[string]int // indexes of changes
}

// rowChange is the net weight of a row in a tick.
type rowChange struct {
	key, row string // row has the members of a JSON object
	weight   int64
	replaced bool // the replacement of the view has removed the row
}

func newChangelogWriter(ctx context.Context, s changelogSource, def *internalv1.StreamDef, view *sql.Object, at changelogPosition, to connect.Intake) *changelogWriter {
	all := catalogcache.SchemaOf(def.Stream.Columns)
	w := &changelogWriter{ctx: ctx, source: s, to: to, columns: all[:all.Index(define.ChangelogOp)], snapshot: at.tick == 0, at: at, byRow: map[string]int{}}
	if w.whole = at.tick; at.state != tickComplete && at.tick > 0 {
		w.whole--
	}
	for _, f := range w.columns {
		name := record.AppendJSONValue([]byte{','}, textValue(f.Name))
		w.members, w.picked = append(w.members, append(name, ':')), append(w.picked, view.Columns.Index(f.Name))
	}
	return w
}

// key returns the positions among w.columns of the relation's key, which a replacement can change. It returns nil if the changelog lacks a part of it.
func (w *changelogWriter) key() []int {
	c := w.source.runner.Applied.Snapshot()
	view := c.Objects[ids.StreamID(c.Streams[w.source.stream].GetChangelogOf())]
	if view == nil {
		return nil
	}
	columns, _ := view.PrimaryKey()
	if columns == nil {
		columns = view.Key
	}
	if len(columns) == 0 {
		return nil
	}
	key := make([]int, len(columns))
	for i, column := range columns {
		if key[i] = w.columns.Index(view.Columns[column].Name); key[i] < 0 {
			return nil
		}
	}
	return key
}

// Widens lets the subscription continue when columns are added to the relation. The changelog does not get them.
func (w *changelogWriter) Widens() {}

// UsedColumns lets the subscription continue when such columns are renamed, converted or dropped.
func (w *changelogWriter) UsedColumns() (n int) {
	for _, at := range w.picked {
		n = max(n, at+1)
	}
	return n
}

// Progress moves the position over ticks without changes.
func (w *changelogWriter) Progress(tick ids.Tick) error {
	w.reached(tick, tickComplete)
	return nil
}

// Change receives a part of a tick.
func (w *changelogWriter) Change(tick ids.Tick, rows *record.Delta, last bool) error {
	key := w.key()
	for i := 0; rows != nil && i < rows.N; i++ {
		w.add(w.encode(rows, i, w.picked, key, rows.Weight(i)))
	}
	if !last && !w.snapshot {
		return nil
	}
	if err := w.flush(tick); err != nil || !last {
		return err
	}
	w.snapshot = false
	w.reached(tick, tickComplete)
	return nil
}

// encode returns row i, whose values for w.columns are at positions.
func (w *changelogWriter) encode(d *record.Delta, i int, positions, key []int, weight int64) rowChange {
	var row, id []byte
	for c, f := range w.columns {
		if column := &d.Cols[positions[c]]; !column.Null(i) {
			row = formats.AppendExactJSON(append(row, w.members[c]...), f, column, i)
		}
	}
	if key != nil {
		id = append(id, '[')
		for k, c := range key {
			if k > 0 {
				id = append(id, ',')
			}
			id = w.columns[c].AppendJSON(id, d.Cols[positions[c]].Value(i))
		}
		id = append(id, ']')
	}
	return rowChange{key: string(id), row: string(row), weight: weight}
}

// add buffers a change, and returns the bytes of memory that this has used.
func (w *changelogWriter) add(c rowChange) int64 {
	if at, ok := w.byRow[c.row]; ok {
		w.changes[at].weight += c.weight
		return 0
	}
	w.byRow[c.row] = len(w.changes)
	w.changes = append(w.changes, c)
	return int64(len(c.key) + len(c.row) + recordOverhead)
}

// flush sends the buffered changes: deletions and updates first, then insertions.
func (w *changelogWriter) flush(tick ids.Tick) error {
	changes := w.changes
	w.changes, w.byRow = nil, map[string]int{}
	inserted := map[string]*rowChange{}
	replaced := sync.OnceValue(func() bool { return w.replacedBy(tick) })
	for i := range changes {
		if c := &changes[i]; c.weight > 0 && c.key != "" {
			inserted[c.key] = c
		}
	}
	for i := range changes {
		for c := &changes[i]; c.weight < 0; c.weight++ {
			op, successor := opDelete, inserted[c.key]
			if successor != nil && successor.weight > 0 {
				op = opUpdateDelete
			}
			c.replaced = op == opDelete && replaced()
			err := w.send(tick, c, op)
			if err == nil && op == opUpdateDelete {
				successor.weight--
				err = w.send(tick, successor, opUpdateInsert)
			}
			if err != nil {
				return err
			}
		}
	}
	for i := range changes {
		for range changes[i].weight {
			if err := w.send(tick, &changes[i], opInsert); err != nil {
				return err
			}
		}
	}
	return nil
}

// replacedBy reports whether the changes up to a tick include the replacement of a queue's view.
func (w *changelogWriter) replacedBy(tick ids.Tick) bool {
	c := w.source.runner.Applied.Snapshot()
	stream := c.Streams[w.source.stream]
	if !stream.GetForQueue() {
		return false
	}
	for v := c.Views[ids.StreamID(stream.ChangelogOf)]; v != nil && v.Table == 0; v = c.Predecessor(v.Id) {
		if first := ids.Tick(v.FirstTick); w.whole < first && first <= tick && v.Widening == nil { // a wider copy has the same rows
			return true
		}
	}
	return false
}

func (w *changelogWriter) send(tick ids.Tick, c *rowChange, op int) error {
	// The intake may add a quarter of the limit from earlier ticks to the same commit.
	if w.unit > w.source.runner.MaxTransaction/2 && op != opUpdateInsert {
		w.reached(tick, tickPartial)
	}
	w.at.rows++
	at := time.UnixMicro(int64(tick)).UTC()
	value := strconv.AppendInt([]byte(`{"`+define.ChangelogOp+`":`), int64(op), 10)
	value = at.AppendFormat(append(value, `,"`+define.ChangelogTime+`":"`...), time.RFC3339Nano)
	if value = append(value, `",`...); c.replaced {
		value = append(value, define.ChangelogReplaced...)
	}
	value = strconv.AppendUint(append(value, `"`+define.ChangelogRowID+`":`...), w.at.rows, 10)
	r := connect.Record{Value: slices.Concat(value, []byte(c.row), []byte{'}'}), Time: at}
	if c.key != "" {
		r.Key = []byte(c.key)
	}
	w.unit += int64(len(r.Key) + len(r.Value) + recordOverhead)
	return w.to.Send(w.ctx, r)
}

// reached allows everything that was sent to be committed.
func (w *changelogWriter) reached(tick ids.Tick, state string) {
	w.at.tick, w.at.state, w.unit = tick, state, 0
	if state == tickComplete {
		w.whole = tick
	}
	w.to.Reached(changelogSplit, w.at.String())
}
