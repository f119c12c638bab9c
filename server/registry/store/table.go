package store

import (
	"context"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/server/registry"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
)

// Table implements registry.Store in the internal table _registry.
type Table struct {
	Applied          *catalogcache.Applied
	SQL              *session.Server
	StatementTimeout time.Duration
}

// Load implements registry.Store.
func (t *Table) Load(ctx context.Context, after int64, fresh bool, entry func(int64, []byte) error) error {
	ctx, cancel := context.WithTimeout(ctx, t.StatementTimeout)
	defer cancel()
	if t.Applied.Snapshot() == nil {
		return catalogcache.NotReady()
	}
	if there, err := t.SQL.HasInternal(ctx, internaltable.Registry); err != nil || !there {
		return err
	}
	parsed, err := parser.Parse("SELECT number, entry FROM _registry WHERE number > $1 ORDER BY number")
	if err != nil {
		return err
	}
	reader := session.Own(t.SQL) // the HTTP server has authorized the request
	if fresh {
		if err := reader.CatchUp(ctx); err != nil {
			return err
		}
	}
	var bad error
	_, err = reader.Do(session.AsCluster(ctx), compile.WithValues(parsed[0], []record.Value{systable.BigInt(after)}), result.Rows(func(d *record.Delta) {
		for i := 0; i < d.N && bad == nil; i++ {
			bad = entry(d.Cols[0].Ints[i], record.AppendText(nil, &d.Cols[1], i))
		}
	}))
	if err != nil {
		return err
	}
	return bad
}

// Append implements registry.Store.
func (t *Table) Append(ctx context.Context, number int64, text []byte) error {
	ctx, cancel := context.WithTimeout(ctx, t.StatementTimeout)
	defer cancel()
	if err := t.SQL.MakeInternal(ctx, internaltable.Registry); err != nil {
		return fault.Wrap(fault.KindOf(err), err, "cannot store schemas")
	}
	tag, err := t.SQL.OwnSQL(ctx, "INSERT INTO _registry VALUES ($1, $2) ON CONFLICT DO NOTHING", nil, systable.BigInt(number), systable.Untyped(text))
	if err == nil && !systable.ChangedOne(tag) {
		return registry.ErrTaken
	}
	return err
}
