package sources

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// writer commits the units of one run of a task.
type writer struct {
	*task
	store    *positionStore
	reader   reader
	encoders []*encoder // by target
	size     int64      // bytes of the records that were encoded since the last commit
	split    bool       // a part of the current units has been committed
}

func newWriter(t *task, store *positionStore, opened reader) (*writer, error) {
	w := &writer{task: t, store: store, reader: opened}
	for _, def := range t.job.Targets {
		e, err := newEncoder(w, def)
		if err != nil {
			return nil, err
		}
		w.encoders = append(w.encoders, e)
	}
	return w, nil
}

func (w *writer) close() {
	for _, e := range w.encoders {
		e.sent.close()
	}
}

// run commits units until the intake has finished or something fails.
func (w *writer) run(ctx context.Context, in *intake) error {
	var u *units
	for {
		var err error
		if u, err = in.take(ctx, u); u == nil {
			return err
		}
		if err = w.encode(ctx, u); err == nil {
			err = w.commit(ctx, u)
		}
		if err != nil {
			u.entries.reset()
			return err
		}
	}
}

// encode passes the entries to the encoders of their targets.
func (w *writer) encode(ctx context.Context, u *units) error {
	superseded := map[int]int64{}
	for _, r := range u.resets {
		superseded[r.target] = r.offset
	}
	now := time.Now()
	for i, e := range w.encoders {
		e.begin(now, u.unchanged[i], u.layouts[i])
	}
	w.split = false
	entries := readEntries(&u.entries, 0)
	for entries.next() {
		if from, ok := u.discarded[entries.target]; ok && entries.offset >= from {
			continue
		}
		var err error
		switch e := w.encoders[entries.target]; {
		case entries.kind == entryTruncate:
			err = e.truncate(ctx)
		case entries.kind == entryBeginSnapshot:
			err = e.beginSnapshot(ctx)
		case entries.kind == entryEndSnapshot:
			err = e.endSnapshot(ctx)
		case entries.offset < superseded[entries.target]: // otherwise a reset would have to find these rows too
		default:
			err = e.add(ctx, &entries.entry, lookahead{&u.entries, entries.offset})
		}
		if err == nil {
			err = w.makeRoom(ctx)
		}
		if err != nil {
			return err
		}
	}
	return entries.err
}

// makeRoom commits the encoded records without advancing any position, once they exceed what views can process at one tick. Repeating the changes of a
// table after a crash is harmless. Repeating the records of a stream is not, so a stream fails instead.
func (w *writer) makeRoom(ctx context.Context) error {
	limit := w.runner.MaxTransaction
	if w.size < limit {
		return nil
	}
	if !w.encoders[0].table {
		return fault.New(fault.TooLarge, "the source delivered more than %d MiB that must be committed together; raise the node's --memory", limit>>20)
	}
	if !w.split {
		w.split = true
		text := fmt.Sprintf("a change of more than %d MiB was applied over several ticks, so readers may have seen a part of it", limit>>20)
		w.health.Note(text)
		w.log.Warn(text)
	}
	return w.flush(ctx, changes{}, nil)
}

// commit commits the encoded records with the positions after the units, and confirms these to the connector.
func (w *writer) commit(ctx context.Context, u *units) error {
	changed := changes{}
	for split, position := range u.splits {
		w.store.setSplit(changed, split, position)
	}
	var positions []string
	for i, t := range u.tables {
		w.encoders[i].setProgress(t)
		w.store.positions[w.encoders[i].stream.Id] = t.position
		positions = append(positions, t.position)
	}
	if err := w.flush(ctx, changed, u.splits); err != nil {
		return err
	}
	w.health.Progress()
	if w.reader.capture != nil {
		w.reader.capture.Confirm(positions)
		return nil
	}
	return w.reader.source.Confirm(ctx, u.splits)
}

func (w *writer) flush(ctx context.Context, changed changes, splits connect.Positions) error {
	var writes []commits.Write
	for _, e := range w.encoders {
		more, err := e.batches.writes(w.runner.Applied.Current.Load())
		if err != nil {
			return err
		}
		writes = append(writes, more...)
		if e.dirty {
			w.store.setTarget(changed, e.stream.Id, e.state)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, clusterPatience+time.Duration(w.size>>20)*time.Second)
	defer cancel()
	if err := w.store.commit(ctx, writes, changed); fault.HasReason(err, catalog.ReasonStaleWidth) {
		return connect.ErrRestart // the next task reads the records again, and places them by the new width
	} else if err != nil {
		return err
	}
	w.status.committed(w.store.checkpoint, splits, w.encoders)
	w.size = 0
	for _, e := range w.encoders {
		e.committed()
	}
	return nil
}
