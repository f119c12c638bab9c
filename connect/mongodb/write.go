package mongodb

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

const (
	// requestBytes bounds a request, unless one document is larger.
	requestBytes = 4 << 20
	// blockedBytes bounds the writes of one commit that wait for a unique value, and also their old documents. Further rows are refused at once.
	blockedBytes = 64 << 20
	// lookupIDs is the largest number of documents that one query looks up.
	lookupIDs = 1000
)

// writer writes one commit.
type writer struct {
	*sink
	commit   *connect.Commit
	tick     int64
	refusals connect.Refusals

	mu       sync.Mutex
	blocked  []operation               // rejected by a unique index, possibly because of a document that the commit also changes
	bytes    int                       // of blocked
	deferred map[connect.ChangeID]bool // the changes that have been in blocked
}

// Write implements connect.Sink.
func (s *sink) Write(ctx context.Context, c *connect.Commit) error {
	if err := s.claim(ctx); err != nil {
		return err
	}
	w := &writer{sink: s, commit: c, tick: int64(c.Tick), deferred: map[connect.ChangeID]bool{}}
	// Deletions finish first, because new rows may need their unique values.
	if !c.HasAllRows() {
		if err := w.writeAll(ctx, true); err != nil {
			return err
		}
	}
	if err := w.writeAll(ctx, false); err != nil {
		return err
	}
	if err := s.claim(ctx); err != nil { // the collection may exist only now
		return err
	}
	if c.Whole {
		if err := w.deleteOthers(ctx); err != nil {
			return err
		}
	}
	if err := w.unblock(ctx); err != nil {
		return err
	}
	return w.refusals.Report(c)
}

// writeAll writes either the deletions or the other changes, in parallel requests.
func (w *writer) writeAll(ctx context.Context, deletions bool) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(min(max(w.spec.Options.Int("parallel"), 1), 100))
	var next []operation
	size := 0
	flush := func() {
		full := next
		next, size = nil, 0
		all.Go(func() error { return w.sendAndConfirm(ctx, full) })
	}
	for change, err := range w.commit.Pending() {
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			all.Go(func() error { return err })
			return all.Wait()
		}
		if change.Delete != deletions {
			continue
		}
		op, err := w.encode(change, w.tick)
		if err != nil {
			w.refusals.Add(change.ID(), err)
			continue
		}
		if next, size = append(next, op), size+op.size(); len(next) >= w.pace.Limit(w.batch()) || size >= requestBytes {
			flush()
		}
	}
	if len(next) > 0 {
		flush()
	}
	return all.Wait()
}

// batch returns the largest number of documents in a request. MongoDB accepts 100,000.
func (w *writer) batch() int { return min(max(w.spec.Options.Int("batch"), 1), 100_000) }

// sendAndConfirm writes one request, and confirms the changes that were neither refused nor deferred.
func (w *writer) sendAndConfirm(ctx context.Context, ops []operation) error {
	began := time.Now()
	if err := w.send(ctx, ops); err != nil {
		return err
	}
	w.pace.Observe(len(ops), time.Since(began))
	ops = slices.DeleteFunc(ops, func(op operation) bool { return w.refusals.Has(op.change) })
	if len(ops) > 0 && ops[0].document == nil {
		if err := w.addTombstone(ctx, ops); err != nil {
			return err
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, op := range ops {
		if !w.deferred[op.change] {
			w.commit.Confirm(op.change)
		}
	}
	return nil
}

// send writes one request, and defers the writes that a unique index rejects.
func (w *writer) send(ctx context.Context, ops []operation) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := w.owned(ctx); err != nil {
		return err
	}
	duplicates, err := w.bulk(ctx, ops)
	if err != nil {
		return err
	}
	stored, err := w.find(ctx, duplicates, bson.M{tickField: 1})
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, op := range duplicates {
		switch tick, ok := stored[i].Lookup(tickField).AsInt64OK(); {
		case ok && tick >= w.tick && !w.commit.Resync: // an earlier attempt has written it
		case w.bytes >= blockedBytes:
			w.refusals.Add(op.change, op.reason)
		default:
			w.blocked, w.bytes = append(w.blocked, op), w.bytes+op.size()
			w.deferred[op.change] = true
		}
	}
	return nil
}

// bulk makes one request. It returns the operations that failed with a duplicate key, and records other refusals.
func (w *writer) bulk(ctx context.Context, ops []operation) (duplicates []operation, err error) {
	models := make([]mongo.WriteModel, len(ops))
	for i := range ops {
		models[i] = ops[i].model(w.tick, w.commit.Resync)
	}
	result, err := w.target.BulkWrite(ctx, models, options.BulkWrite().SetOrdered(false))
	connect.Advanced(ctx)
	var failed mongo.BulkWriteException
	switch {
	case err == nil:
		return nil, nil
	case errors.As(err, &failed) && failed.WriteConcernError == nil:
		// Some compatible servers stop an unordered request at its first error. Such a request is split below.
		if len(ops) == 1 || result != nil && int(result.MatchedCount+result.UpsertedCount)+len(failed.WriteErrors) == len(ops) {
			return w.classify(failed.WriteErrors, ops)
		}
	case !malformed(err):
		return nil, explain(err, "cannot write to the collection %s", w.target.Name())
	case len(ops) == 1:
		w.refusals.Add(ops[0].change, err)
		return nil, nil
	}
	for half := range slices.Chunk(ops, (len(ops)+1)/2) {
		some, err := w.bulk(ctx, half)
		if err != nil {
			return nil, err
		}
		duplicates = append(duplicates, some...)
	}
	return duplicates, nil
}

func (w *writer) classify(failed []mongo.BulkWriteError, ops []operation) (duplicates []operation, err error) {
	for _, e := range failed {
		reason := fault.New(fault.Invalid, "%s", e.Message)
		switch {
		case e.Index < 0 || e.Index >= len(ops) || transient[e.Code]:
			return nil, connect.Outage(e, "MongoDB is temporarily unavailable")
		case denied[e.Code] || unwritable[e.Code]:
			return nil, fault.Wrap(fault.Invalid, reason, "cannot write to the collection %s", w.target.Name())
		case e.Code == duplicateKey:
			op := ops[e.Index]
			op.reason = reason
			duplicates = append(duplicates, op)
		default:
			w.refusals.Add(ops[e.Index].change, reason)
		}
	}
	return duplicates, nil
}

// retry writes the blocked operations again. Those that are still rejected are blocked afterwards.
func (w *writer) retry(ctx context.Context) error {
	ops := w.blocked
	w.blocked, w.bytes = nil, 0
	for part := range slices.Chunk(ops, w.batch()) {
		if err := w.send(ctx, part); err != nil {
			return err
		}
	}
	return nil
}

// unblock finishes the writes that a unique index rejected, and refuses those that conflict with the final state of the collection.
func (w *writer) unblock(ctx context.Context) error {
	err := w.retry(ctx)
	if err == nil && len(w.blocked) > 1 {
		err = w.exchange(ctx)
	}
	for _, op := range w.blocked {
		w.refusals.Add(op.change, op.reason)
	}
	return err
}

// exchange handles rows that swap unique values, which no order of replacements allows. It deletes their old documents and writes the new ones. If a row
// is still rejected, its old document is restored.
func (w *writer) exchange(ctx context.Context) error {
	old, size := map[connect.ChangeID]bson.Raw{}, 0
	for part := range slices.Chunk(w.blocked, 16) { // up to 256 MiB
		if size >= blockedBytes {
			break
		}
		stored, err := w.find(ctx, part, nil)
		if err != nil {
			return err
		}
		var deletions []operation
		for i, document := range stored {
			if document != nil {
				old[part[i].change], size = document, size+len(document)
				deletions = append(deletions, operation{change: part[i].change, id: part[i].id})
			}
		}
		if len(deletions) > 0 {
			if err := w.send(ctx, deletions); err != nil {
				return err
			}
		}
	}
	if err := w.retry(ctx); err != nil {
		return err
	}
	for _, op := range w.blocked {
		if document := old[op.change]; document != nil {
			// A duplicate means that another row has taken the old value.
			if _, err := w.target.InsertOne(ctx, document); err != nil && !mongo.IsDuplicateKeyError(err) {
				return explain(err, "cannot write to the collection %s", w.target.Name())
			}
		}
	}
	return nil
}

// deleteOthers deletes the sink's documents that a Whole commit did not write.
func (w *writer) deleteOthers(ctx context.Context) error {
	if err := w.owned(ctx); err != nil {
		return err
	}
	filter := bson.M{tickField: bson.M{"$gte": int64(w.spec.Created), "$lt": w.tick}}
	if len(w.spec.Key) == 0 {
		// Rows without a key are never deleted, but they get new IDs when they are rewritten.
		filter["_id"] = bson.M{"$gte": w.spec.ID + "/", "$lt": w.spec.ID + "0"} // "0" follows "/"
	} else if err := w.exclusive(ctx); err != nil {
		if shared := new(connect.OptionError); errors.As(err, &shared) && w.commit.Previous == 0 {
			return nil // the documents of the two sinks are indistinguishable
		}
		return err
	}
	if w.commit.Resync {
		listed, err := w.listed(ctx)
		if err != nil {
			return err
		}
		filter = bson.M{"$and": bson.A{listed, bson.M{tickField: bson.M{"$ne": w.tick}}}}
	}
	if _, err := w.target.DeleteMany(ctx, filter); err != nil {
		return explain(err, "cannot delete old documents from the collection %s", w.target.Name())
	}
	return w.addTombstone(ctx, nil)
}
