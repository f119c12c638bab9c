package backend

import (
	"context"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/offsets"
)

// Redriven implements console.QueueReader.
func (b *Backend) Redriven(ctx context.Context, queue string) (map[uint32]offsets.Set, error) {
	c := b.Applied.Snapshot()
	q := c.Queue(queue)
	if q == nil {
		return nil, c.HasQueue(queue)
	}
	if err := b.Auth.Check(ctx, access.Select, b.Auth.Relation(c.NameOf(q.DeadLetters))); err != nil {
		return nil, err
	}
	return b.Queues.Redriven(ctx, q.Id)
}
