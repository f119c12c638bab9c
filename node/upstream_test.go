package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"sync"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// upstream is a database in memory with a change log. Each of its tables has an integer key, id.
type upstream struct {
	mu      sync.Mutex
	tables  map[string]map[int]upstreamRow
	log     [][]upstreamChange // transactions; a position is an index
	grown   chan struct{}
	readers map[string]bool // the IDs of the captures that were read and not dropped
}

type upstreamRow map[string]any

type upstreamChange struct {
	table     string
	id, oldID int         // oldID is 0 unless the key changes
	row       upstreamRow // nil: a deletion
	unchanged []string    // columns that the log omits
	truncate  bool
	columns   record.Schema // a change of the columns
	stop      string        // a change that cannot be followed
	undone    bool          // it is logged, and then rolled back to a savepoint
}

func newUpstream() *upstream {
	return &upstream{tables: map[string]map[int]upstreamRow{}, grown: make(chan struct{}), readers: map[string]bool{}}
}

func (u *upstream) commit(changes ...upstreamChange) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, c := range changes {
		u.apply(c)
	}
	u.log = append(u.log, changes)
	close(u.grown)
	u.grown = make(chan struct{})
}

// tamper changes a table without logging it.
func (u *upstream) tamper(c upstreamChange) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.apply(c)
}

func (u *upstream) apply(c upstreamChange) {
	if u.tables[c.table] == nil || c.truncate {
		u.tables[c.table] = map[int]upstreamRow{}
	}
	if c.undone || c.id == 0 {
		return
	}
	rows, row := u.tables[c.table], maps.Clone(c.row)
	for _, name := range c.unchanged {
		row[name] = rows[cmp.Or(c.oldID, c.id)][name]
	}
	delete(rows, c.oldID)
	if rows[c.id] = row; row == nil {
		delete(rows, c.id)
	}
}

func (u *upstream) snapshot(table string) (map[int]upstreamRow, int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return maps.Clone(u.tables[table]), len(u.log)
}

func (u *upstream) captures() int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.readers)
}

func (u *upstream) connector() *connect.Connector {
	return &connect.Connector{
		Type: "upstream", Source: []connect.Option{{Name: "table"}, {Name: "start"}},
		OpenCapture: func(_ context.Context, spec connect.CaptureSpec) (connect.Capture, error) {
			return &upstreamCapture{u, spec}, nil
		},
	}
}

type upstreamCapture struct {
	*upstream
	spec connect.CaptureSpec
}

func recordOf(id int, row upstreamRow) connect.Record {
	if row == nil {
		return connect.Record{Key: fmt.Append(nil, id)}
	}
	row = maps.Clone(row)
	row["id"] = id
	value, err := json.Marshal(row)
	return connect.Record{Value: value, Invalid: err}
}

func (c *upstreamCapture) Read(ctx context.Context, to connect.CaptureIntake) error {
	c.mu.Lock()
	c.readers[c.spec.ID] = true
	next := len(c.log)
	c.mu.Unlock()
	at := map[int]int{}
	for i, t := range c.spec.Tables {
		if t.Inactive {
			continue
		}
		if at[i], _ = strconv.Atoi(t.Position); t.Position == "" {
			var rows map[int]upstreamRow
			rows, at[i] = c.snapshot(t.Options.Text("table"))
			if err := sendSnapshot(ctx, to, i, rows, at[i]); err != nil {
				return err
			}
		}
		next = min(next, at[i])
	}
	// The connection fails regularly, in the middle of a transaction.
	for left := 150; ; next, left = next+1, left-1 {
		changes, err := c.await(ctx, next, to)
		if err != nil {
			return err
		}
		for i, t := range c.spec.Tables {
			if t.Inactive || at[i] > next {
				continue
			}
			to.Table(i).Follow()
			if err := sendChanges(ctx, to, i, t.Options.Text("table"), changes); err != nil {
				return err
			}
		}
		if left == 0 {
			return connect.Outage(errors.New("reset"), "the connection was lost")
		}
		if err := to.Reached(ctx, strconv.Itoa(next+1)); err != nil {
			return err
		}
	}
}

func (c *upstreamCapture) await(ctx context.Context, index int, to connect.CaptureIntake) ([]upstreamChange, error) {
	for {
		c.mu.Lock()
		log, grown := c.log, c.grown
		c.mu.Unlock()
		if index < len(log) {
			return log[index], nil
		}
		to.Behind(0)
		select {
		case <-grown:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func sendSnapshot(ctx context.Context, to connect.CaptureIntake, i int, rows map[int]upstreamRow, position int) error {
	to.Table(i).BeginSnapshot()
	for id, row := range rows {
		if err := errors.Join(to.Table(i).Send(ctx, recordOf(id, row)), to.Reached(ctx, "")); err != nil {
			return err
		}
	}
	to.Table(i).EndSnapshot()
	to.Table(i).Pin(strconv.Itoa(position))
	return to.Reached(ctx, "")
}

func sendChanges(ctx context.Context, to connect.CaptureIntake, i int, table string, changes []upstreamChange) (err error) {
	t := to.Table(i)
	for _, c := range changes {
		switch rollback := to.Savepoint(); {
		case c.table != table:
		case c.stop != "":
			t.Stop(errors.New(c.stop))
		case c.columns != nil:
			if err = t.Alter(ctx, c.columns); err != nil && !errors.Is(err, connect.ErrRestart) {
				t.Fail(err)
				err = nil
			}
		case c.truncate:
			err = t.Truncate(ctx)
		default:
			r := recordOf(c.id, c.row)
			if r.Unchanged = c.unchanged; c.oldID != 0 {
				r.OldKey = fmt.Append(nil, c.oldID)
			}
			if err = t.Send(ctx, r); err == nil && c.undone {
				err = rollback()
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *upstreamCapture) Scan(_ context.Context, each func(connect.Record) error) (func(string) bool, error) {
	rows, end := c.snapshot(c.spec.Tables[0].Options.Text("table"))
	for id, row := range rows {
		if err := each(recordOf(id, row)); err != nil {
			return nil, err
		}
	}
	return func(position string) bool { at, _ := strconv.Atoi(position); return at >= end }, nil
}

func (c *upstreamCapture) Drop(context.Context, int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.spec.Tables) == 1 {
		delete(c.readers, c.spec.ID)
	}
	return nil
}

func (c *upstreamCapture) Describe(context.Context) (*connect.Description, error) {
	return &connect.Description{Format: "json"}, nil
}

func (c *upstreamCapture) Confirm([]string) {}
func (c *upstreamCapture) Close() error     { return nil }
