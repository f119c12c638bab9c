package monitor

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/service/health"
)

// The leader keeps the cluster's problems in the table _problems. It writes only changes, so a healthy cluster writes nothing. The built-in
// alert, cluster, is an ordinary alert over that table.

const (
	builtInAlert = catalogcache.BuiltInAlert

	// The severity is a label, so that receivers can route by it.
	builtInDefinition = `CREATE ALERT ` + builtInAlert + ` WITH (for = '30 seconds', labels = 'problem, object, severity', summary = '{text}: {advice}')
AS SELECT problem, object, severity, text, advice FROM ` + internaltable.Problems

	// problemsEvery is the interval between updates. The first comes that long after a node becomes the leader, so a short-lived cluster never
	// creates the table.
	problemsEvery = 5 * time.Second
	// maxStored bounds the rows of the table. The worst problems are kept.
	maxStored = 1000
)

// problemRow is a row of internaltable.Problems.
type problemRow struct {
	Deleted  bool   `json:"_deleted,omitzero"`
	Advice   string `json:"advice"`
	Object   string `json:"object"`
	Name     string `json:"problem"`
	Severity string `json:"severity"`
	Text     string `json:"text"`
}

func rowOfProblem(f health.Problem, deleted bool) problemRow {
	return problemRow{Deleted: deleted, Name: f.Name, Object: f.Object, Severity: f.Severity, Text: f.Text, Advice: f.Advice}
}

// problemWriter updates the table while this node is the leader.
type problemWriter struct {
	mon     *Monitor
	found   chan []health.Problem        // for widenSaturated, which misses the lists that come while it works
	stored  map[[2]string]health.Problem // the table's rows by problem and object; nil until they are read
	refused string                       // the last logged reason why the table or the alert cannot be created
}

func (p *problemWriter) table() systable.Table[problemRow] {
	return systable.Of[problemRow](p.mon.Tables, internaltable.Problems)
}

// RunProblemTable keeps the table up to date and widens saturated objects while this node leads, until ctx ends.
func (mon *Monitor) RunProblemTable(ctx context.Context) error {
	p := &problemWriter{mon: mon, found: make(chan []health.Problem)}
	var widening sync.WaitGroup
	widening.Go(func() { mon.widenSaturated(ctx, p.found) })
	defer widening.Wait()
	defer close(p.found)
	t := mon.Chores.Every(problemsEvery)
	defer t.Stop()
	led := false // at the previous check
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		leads := mon.Coord.IsLeader() && mon.Applied.Snapshot() != nil
		if !leads || !led {
			led, p.stored = leads, nil
			continue
		}
		look, cancel := context.WithTimeout(ctx, mon.StatementTimeout)
		if err := p.update(look); err != nil && ctx.Err() == nil {
			p.stored = nil // the outcome of the write is unknown
			mon.Log.Debug("cannot update the table of problems; retrying", "error", err)
		}
		cancel()
	}
}

// update creates the table if necessary, and writes the changes.
func (p *problemWriter) update(ctx context.Context) error {
	ok, err := p.prepare(ctx)
	if !ok || err != nil {
		return err
	}
	found, err := p.mon.Problems(ctx)
	if err != nil {
		return err
	}
	select {
	case p.found <- found:
	default:
	}
	if p.stored == nil {
		if err := p.read(ctx); err != nil {
			return err
		}
	}
	var changes []problemRow
	now := map[[2]string]health.Problem{}
	for _, f := range found[:min(len(found), maxStored)] {
		f, key := f.WithoutKey(), [2]string{f.Name, f.Object}
		if now[key] = f; p.stored[key] != f {
			changes = append(changes, rowOfProblem(f, false))
		}
	}
	for key, f := range p.stored {
		if _, still := now[key]; !still {
			changes = append(changes, rowOfProblem(f, true))
		}
	}
	if len(changes) == 0 {
		return nil
	}
	if err := p.table().Put(ctx, changes...); err != nil {
		return err
	}
	p.stored = now
	return nil
}

// prepare creates the table and the alert, and reports whether the table can be written.
func (p *problemWriter) prepare(ctx context.Context) (ok bool, err error) {
	c := p.mon.Applied.Snapshot()
	err = p.mon.Tables.Create(ctx, internaltable.Problems)
	if err == nil && !c.State.HadBuiltIn {
		err = p.makeAlert(ctx)
	}
	if err == nil || fault.KindOf(err) != fault.Exists {
		return err == nil, err
	}
	// A user's object has the name.
	if p.refused != err.Error() {
		p.refused = err.Error()
		p.mon.Log.Info("cannot create the built-in alert for the cluster's problems", "error", err)
	}
	c = p.mon.Applied.Snapshot()
	return c.Internal(c.ByName[internaltable.Problems]), nil
}

func (p *problemWriter) makeAlert(ctx context.Context) error {
	if o := p.mon.Applied.Snapshot().ByName[builtInAlert]; o != nil {
		return fault.SQL(fault.Exists, "42P07", "%s named %q exists; the alert is created once that name is free", o.Kind.One(), o.Name)
	}
	_, err := p.mon.SQL.OwnSQL(ctx, builtInDefinition, nil)
	return err
}

// read loads the rows that an earlier leader has written.
func (p *problemWriter) read(ctx context.Context) error {
	stored := map[[2]string]health.Problem{}
	err := p.table().Current().Scan(ctx, func(row problemRow) {
		stored[[2]string{row.Name, row.Object}] = health.Problem{Name: row.Name, Object: row.Object, Severity: row.Severity, Text: row.Text, Advice: row.Advice}
	})
	if err == nil {
		p.stored = stored
	}
	return err
}
