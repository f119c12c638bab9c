// Package queuesql executes the statements about queues: CREATE QUEUE, ALTER QUEUE, RECEIVE, the reports of workers, and the changes of
// selected jobs. It also supplies the rows of queue_jobs. Only ACKNOWLEDGE is part of a transaction; the others take effect at once.
package queuesql

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/txn"
)

// Changelogs reports the progress of change streams.
type Changelogs interface {
	// ChangelogTick returns the tick up to which a change stream has the changes of its relation.
	ChangelogTick(context.Context, *internalv1.StreamDef) (ids.Tick, error)
}

// Config lists the components of the node that an Executor uses.
type Config struct {
	Catalog    *catalogcache.Applied
	Queues     *queues.Service
	Changelogs Changelogs
	Serving    context.Context // ends when the node stops accepting requests
}

// Executor runs the statements of one session.
type Executor struct {
	*Config
	Auth   *authz.Principal
	Names  *resolve.Resolver
	Tx     *txn.Controller
	Reader *txn.Reader
	Writer *txn.Writer
}

// find returns a queue, and the catalog that has it.
func (ex *Executor) find(ctx context.Context, name string) (q *internalv1.QueueDef, c *catalogcache.Snapshot, err error) {
	_, err = ex.Catalog.Lookup(ctx, func(now *catalogcache.Snapshot) bool {
		c, q = now, now.Queue(name)
		return q != nil
	})
	if err == nil && q == nil {
		err = c.HasQueue(name)
	}
	return q, c, err
}
