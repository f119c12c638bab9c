package txn

import (
	"context"

	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// DeleteKeys deletes rows of a table at one tick, which it returns. It checks neither privileges nor constraints.
func (wr *Writer) DeleteKeys(ctx context.Context, log *millracev1.Stream, keys [][]byte) (ids.Tick, error) {
	set, tombstones := wr.engine.NewCommitSet(), make([]keyValue, len(keys))
	for i, key := range keys {
		tombstones[i].key = key
	}
	if err := set.addRows(log, 0, tombstones); err != nil {
		return 0, err
	}
	tick, err := wr.apply(ctx, set)
	wr.reader.Acknowledge(tick)
	return tick, err
}
