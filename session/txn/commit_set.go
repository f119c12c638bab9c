package txn

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/streamv1"
)

// commitSet is everything that a transaction commits.
type commitSet struct {
	*commits.Set
	en *Engine
	// claims are the facts that the changes rely on or break; see claims.go.
	claims []commits.Claim
	// finished acknowledges jobs. Only the commit protocol validates their receipts.
	finished []commits.Write
	// rows are the first rows of the set, from which a group of transactions builds its own batches.
	rows []commits.Row
	// readTicks has the commits.Write.ReadTick of the tables that need one, by log.
	readTicks map[uint64]ids.Tick
	// pending is commits.Result.Pending, once the set has been applied.
	pending bool
}

// lockedAt makes the commit fail if another transaction has locked one of the set's rows of a table after a tick.
func (c *commitSet) lockedAt(table *streamv1.Stream, tick ids.Tick) {
	if c.readTicks == nil {
		c.readTicks = map[uint64]ids.Tick{}
	}
	c.readTicks[table.Id] = tick
}

// AddRow is commits.Set.AddRow. key and value must not change afterwards.
func (c *commitSet) AddRow(table *streamv1.Stream, since ids.Tick, key, value []byte) error {
	if len(c.rows) < commits.MaxMemberRows {
		c.rows = append(c.rows, commits.Row{Table: table, Since: since, Key: key, Value: value})
	}
	return c.Set.AddRow(table, since, key, value)
}

func (en *Engine) newCommitSet() *commitSet {
	return &commitSet{Set: commits.NewSet(en.catalog, en.appender), en: en}
}

func (c *commitSet) addRows(table *streamv1.Stream, since ids.Tick, rows []keyValue) error {
	for _, r := range rows {
		if err := c.AddRow(table, since, r.key, r.value); err != nil {
			return err
		}
	}
	return nil
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	out := make([]K, 0, len(m))
	for k := range m {
		out = append(out, k)
	}
	slices.Sort(out)
	return out
}

// apply commits a set of changes at one tick in all logs, or in none, and returns the tick. The errors are those of commits.Server.Commit.
func (wr *Writer) apply(ctx context.Context, set *commitSet) (ids.Tick, error) {
	writes, size := slices.Insert(set.Writes(), 0, set.finished...), 0
	for i, w := range writes {
		writes[i].ReadTick = set.readTicks[uint64(w.Log)]
		for _, b := range w.Batches {
			size += len(b.Payload)
		}
	}
	wr.engine.quotas.Charge(wr.auth.Login.Role, int64(size))
	if len(writes) == 0 {
		return 0, nil
	}
	plain := len(set.claims)+len(set.finished)+len(set.readTicks) == 0
	if plain && commits.CanGroup(set.rows, writes) {
		return wr.engine.groups.Commit(ctx, &wr.pace, wr.reader.Seen, set.rows, writes)
	}
	wr.engine.groups.Excuse(&wr.pace)
	if plain && commits.IsSingleBatch(writes) {
		return wr.engine.producers.Append(ctx, set.Stream(0), writes[0], wr.reader.Seen)
	}
	res, err := wr.engine.committer.Commit(ctx, wr.reader.Seen, writes, set.claims...)
	set.pending = res.Pending
	return res.Tick, err
}

// applyPlaced commits the set that fill produces. If a log has been widened meanwhile, it fills a new set, which places the records again.
func (wr *Writer) applyPlaced(ctx context.Context, fill func(*commitSet) error) (ids.Tick, error) {
	return retry.Call(ctx, retry.Promptly, func(int) (ids.Tick, bool, error) {
		set := wr.engine.newCommitSet()
		if err := fill(set); err != nil {
			return 0, false, err
		}
		tick, err := wr.apply(ctx, set)
		return tick, commits.IsStaleWidth(err), err
	})
}
