package store

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/server/registry"
)

// Table implements registry.Store in the internal table _registry.
type Table struct {
	Applied          *catalogcache.Applied
	Tables           *systable.Store
	StatementTimeout time.Duration
}

// entryRow is a row of internaltable.Registry.
type entryRow struct {
	Number int64  `json:"number"`
	Entry  string `json:"entry"`
}

// Load implements registry.Store.
func (t *Table) Load(ctx context.Context, after int64, fresh bool, entry func(int64, []byte) error) error {
	ctx, cancel := context.WithTimeout(ctx, t.StatementTimeout)
	defer cancel()
	if t.Applied.Snapshot() == nil {
		return catalogcache.NotReady()
	}
	table := systable.Of[entryRow](t.Tables, internaltable.Registry)
	if fresh {
		table = table.Current()
	}
	var rows []entryRow
	if err := table.Scan(ctx, func(row entryRow) { rows = append(rows, row) }, systable.Greater("number", after)); err != nil {
		return err
	}
	slices.SortFunc(rows, func(a, b entryRow) int { return cmp.Compare(a.Number, b.Number) })
	for _, row := range rows {
		if err := entry(row.Number, []byte(row.Entry)); err != nil {
			return err
		}
	}
	return nil
}

// Append implements registry.Store.
func (t *Table) Append(ctx context.Context, number int64, text []byte) error {
	ctx, cancel := context.WithTimeout(ctx, t.StatementTimeout)
	defer cancel()
	if err := t.Tables.Create(ctx, internaltable.Registry); err != nil {
		return fault.Wrap(fault.KindOf(err), err, "cannot store schemas")
	}
	inserted, err := systable.Of[entryRow](t.Tables, internaltable.Registry).Insert(ctx, entryRow{number, string(text)})
	if err == nil && inserted == 0 {
		return registry.ErrTaken
	}
	return err
}
