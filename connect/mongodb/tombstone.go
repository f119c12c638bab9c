package mongodb

import (
	"context"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/internal/retry"
)

const (
	// requestTimeout bounds a write from the check of its writer's epoch on. A writer that was frozen for longer does not send it, and the driver
	// passes the remaining time to MongoDB, which then ends the write.
	requestTimeout = 10 * time.Minute
	// lateWriteWindow is how long after a restart a request of the previous writer may still take effect. It adds the time for which TCP
	// retransmits, which is about 15 minutes on Linux.
	lateWriteWindow = requestTimeout + 20*time.Minute
)

// tombstone records deletions that were made within lateWriteWindow.
//
// The tick in a document protects it from a late request, but a deleted document has no tick, so a late upsert would restore it. MongoDB cannot make an
// upsert depend on another document without a transaction. The sink therefore repeats these deletions until the window has passed. Tombstones are stored
// in the collection of owners, so that they survive another restart.
type tombstone struct {
	ID      bson.ObjectID `bson:"_id"`
	Sink    string
	Target  string
	Tick    int64  // only documents with an older tick are deleted
	Deleted []byte // a deletedIDs, encoded because a key may contain operators; empty for all documents of the sink
}

type deletedIDs struct{ IDs []bson.RawValue }

// startSweeper starts to repeat deletions, unless this is the sink's first writer. Close stops it.
func (s *sink) startSweeper() {
	if s.spec.Epoch <= 1 || !s.spec.Mirrors() || s.stopSweeper != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.stopSweeper, s.lateUntil = cancel, time.Now().Add(lateWriteWindow)
	s.sweeper.Go(func() {
		// With doubling pauses, a steady stream of deletions is repeated twice on average.
		for pause := time.Second; retry.Pause(ctx, pause) == nil; pause = min(2*pause, lateWriteWindow/2) {
			last := time.Now().After(s.lateUntil)
			switch err := s.sweep(ctx, last); {
			case err == nil && last:
				return
			case err != nil && ctx.Err() == nil:
				s.spec.Log.Warn("could not repeat recent deletions in MongoDB; retrying", "collection", s.target.Name(), "error", err)
			}
		}
	})
}

// addTombstone records deletions while late requests are possible. Without operations, it records that all older documents were deleted.
func (w *writer) addTombstone(ctx context.Context, deletions []operation) (err error) {
	if time.Now().After(w.lateUntil) {
		return nil
	}
	t := tombstone{ID: bson.NewObjectID(), Sink: w.spec.ID, Target: w.target.Name(), Tick: w.tick}
	if len(deletions) > 0 {
		var deleted deletedIDs
		for _, op := range deletions {
			deleted.IDs = append(deleted.IDs, op.id)
		}
		if t.Deleted, err = bson.Marshal(deleted); err != nil {
			return err
		}
	}
	_, err = w.owners.InsertOne(ctx, t)
	return explain(err, "cannot write to the collection %s", owners)
}

// sweep repeats the recorded deletions. It removes the tombstones that have expired, or all of them if it is the last sweep.
func (s *sink) sweep(ctx context.Context, last bool) error {
	found, err := s.owners.Find(ctx, bson.M{"sink": s.spec.ID, "target": s.target.Name()})
	if err != nil {
		return err
	}
	defer found.Close(ctx)
	for found.Next(ctx) {
		var t tombstone
		if err := found.Decode(&t); err != nil {
			return err
		}
		if err := s.deleteAgain(ctx, t); err != nil {
			return err
		}
		if last || time.Since(t.ID.Timestamp()) > lateWriteWindow {
			if _, err := s.owners.DeleteOne(ctx, bson.M{"_id": t.ID}); err != nil {
				return err
			}
		}
	}
	return found.Err()
}

func (s *sink) deleteAgain(ctx context.Context, t tombstone) error {
	older := bson.E{Key: tickField, Value: bson.M{"$gte": int64(s.spec.Created), "$lt": t.Tick}}
	if len(t.Deleted) == 0 {
		_, err := s.target.DeleteMany(ctx, bson.D{older})
		return err
	}
	var deleted deletedIDs
	if err := bson.Unmarshal(t.Deleted, &deleted); err != nil {
		return err
	}
	models := make([]mongo.WriteModel, len(deleted.IDs))
	for i, id := range deleted.IDs {
		models[i] = mongo.NewDeleteOneModel().SetFilter(append(byID(id), older))
	}
	_, err := s.target.BulkWrite(ctx, models, options.BulkWrite().SetOrdered(false))
	return err
}
