package console

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// newestRows is how many of a view's latest changes are shown.
	newestRows = 20
	// newestLooked bounds the changes that are read for them each time. Of a view with more, some are shown.
	newestLooked = 5000
	// newestWithin is how long that may take.
	newestWithin = 300 * time.Millisecond
	// lookedBack is how many ticks back changes are asked for, which are microseconds.
	lookedBack = 10_000_000
)

// errNoRowsYet is shown instead of a view's rows.
var errNoRowsYet = errors.New("the view is lagging too far behind")

// errProgress ends a subscription that has delivered enough.
var errProgress = errors.New("all changes were delivered")

// rowChange is a row that was inserted, updated or deleted.
type rowChange struct {
	Row
	Unsure bool // the row is Deleted, unless an unread change of its tick has replaced it

	key [sha256.Size]byte // of the view's key, or of the whole row if it has none
}

// withChanges appends the changes of a tick to a list, the newest last. A row that is removed and added again is one update. A deletion replaces
// the earlier changes of its row, which would look like rows that exist.
func withChanges(list, tick []rowChange) []rowChange {
	exists := map[[sha256.Size]byte]bool{}
	for _, c := range tick {
		exists[c.key] = exists[c.key] || !c.Deleted
	}
	list = slices.DeleteFunc(list, func(c rowChange) bool { stays, changed := exists[c.key]; return changed && !stays })
	for _, c := range tick {
		if !c.Deleted || !exists[c.key] {
			list = append(list, c)
		}
	}
	return list[max(0, len(list)-newestRows):]
}

// arrivals collects the changes that a subscription delivers.
type arrivals struct {
	changes changeSelector
	key     []int // the view's key columns
	heads   record.Schema
	ticks   [][]rowChange // those that are complete
	open    []rowChange   // of the next tick
	looked  int
	tick    ids.Tick // the last complete one
}

// Schema implements pgwire.Output.
func (a *arrivals) Schema(s record.Schema) error {
	a.heads = s[min(changeColumns, len(s)):]
	a.changes.check(s)
	if len(a.key) == 0 || slices.Max(a.key) >= len(a.heads) { // the key is not among the visible columns
		a.key = make([]int, len(a.heads))
		for i := range a.key {
			a.key[i] = i
		}
	}
	return nil
}

// Rows implements pgwire.Output.
func (a *arrivals) Rows(d *record.Delta) error {
	for i := range d.N {
		tick, weight := d.Cols[0].Ints[i], d.Cols[1].Ints[i]
		if weight == 0 {
			a.ticks, a.open, a.tick = append(a.ticks, a.open), nil, ids.Tick(tick)
			continue
		}
		c := rowChange{Row: Row{Time: time.UnixMicro(tick), Cells: Cells(d, i, changeColumns), Deleted: weight < 0, Trace: traceOfChange(a.changes.selector, d, i)}}
		var key []byte
		for _, column := range a.key {
			key = fmt.Appendf(key, "%t%q", c.Cells[column].Null, c.Cells[column].Text)
		}
		c.key = sha256.Sum256(key)
		a.open = append(a.open, c)
		if a.looked++; a.looked == newestLooked {
			return errProgress
		}
	}
	return nil
}

// Progress implements pgwire.Output.
func (a *arrivals) Progress(tick ids.Tick) error {
	a.tick = max(a.tick, tick)
	return errProgress
}

// Notice implements pgwire.Output.
func (a *arrivals) Notice(string, string) error { return nil }

// newest sets the page's rows to the latest changes. Until there is one, it uses arbitrary rows of the view.
func (h *viewHandler) newest(ctx context.Context, v *watchedView, p *viewPage) error {
	if v.after+lookedBack < p.Tick || v.after > p.Tick+lookedBack { // the changes since the last request may have been discarded
		v.after, v.newest = p.Tick, nil
	} else if p.Tick > v.after {
		got, err := h.arrived(ctx, p, v.after)
		if err != nil {
			v.after = 0 // the next request restarts at the view's tick
			return err
		}
		if got.heads != nil && !reflect.DeepEqual(v.heads, got.heads) {
			v.heads, v.newest = got.heads, nil
		}
		if got.looked == newestLooked { // the rest is skipped, and may have deleted the rows that are listed
			for i := range got.open {
				got.open[i].Unsure = true
			}
			v.newest, got.ticks, got.tick = nil, append(got.ticks, got.open), max(got.tick, p.Tick)
		}
		for _, tick := range got.ticks {
			v.newest = withChanges(v.newest, tick)
		}
		v.after = max(v.after, got.tick)
	}
	if p.Heads, p.Rows = v.heads, slices.Clone(v.newest); len(p.Rows) > 0 {
		slices.Reverse(p.Rows)
		return nil
	}
	p.Some = true
	within, cancel := context.WithTimeout(ctx, newestWithin) // the page of a lagging view must not wait for its rows
	defer cancel()
	some, err := h.sql.query(within, fmt.Sprintf("SELECT * FROM %s LIMIT %d", quoteName(p.Name), newestRows), newestRows)
	if within.Err() != nil && ctx.Err() == nil {
		return errNoRowsYet
	}
	if err != nil {
		return err
	}
	p.Heads = some.Columns
	for i, cells := range some.Rows {
		p.Rows = append(p.Rows, rowChange{Row: Row{Cells: cells, Trace: some.TraceAt(i)}})
	}
	return nil
}

// arrived reads the changes of a view after a tick, for at most newestWithin.
func (h *viewHandler) arrived(ctx context.Context, p *viewPage, after ids.Tick) (*arrivals, error) {
	all, err := parser.Parse(fmt.Sprintf("SUBSCRIBE TO %s WITH (progress = true) AFTER TICK %d", quoteName(p.Name), after))
	if err != nil {
		return nil, err
	}
	session, err := h.sql.Begin(ctx)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	within, cancel := context.WithTimeout(ctx, newestWithin)
	defer cancel()
	out := &arrivals{key: p.Key, changes: h.sql.changeSelector(ctx, session, all[0].(*syntax.Subscribe))}
	if _, err := session.Execute(within, all[0], out); err != nil && !errors.Is(err, errProgress) && within.Err() == nil {
		return nil, err
	}
	return out, ctx.Err()
}
