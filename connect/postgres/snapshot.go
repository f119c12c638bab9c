package postgres

import (
	"context"
	"slices"
	"strings"
	"time"
)

// This file is the reader's side of snapshots. The job's goroutine is in job.go.

const (
	// maxChangedBytes bounds the keys that a table collects to resume a snapshot. Beyond that, the snapshot starts again.
	maxChangedBytes = 64 << 20
	// A state of largeState bytes is stored only every progressEvery during a snapshot. Copying rows a second time is harmless.
	largeState    = 8 << 10
	progressEvery = time.Second
)

// keySet holds the keys of changed rows, each as its columns' texts joined by zero bytes, which no text contains.
type keySet struct {
	keys  map[string]struct{}
	bytes int
}

// add adds the key of a row, if there is a row and it has a key. It returns false if the set is full.
func (s *keySet) add(key []int, row [][]byte) bool {
	if row == nil {
		return true
	}
	texts := make([]string, len(key))
	for i, k := range key {
		if row[k] == nil {
			return true
		}
		texts[i] = string(row[k])
	}
	joined := strings.Join(texts, "\x00")
	if _, ok := s.keys[joined]; !ok {
		s.keys[joined] = struct{}{}
		s.bytes += len(joined) + 48
	}
	return s.bytes <= maxChangedBytes
}

// startJob replaces the job by one for all tables that need a snapshot.
func (r *reader) startJob(ctx context.Context) {
	r.job.close()
	r.job, r.replan = nil, false
	var tasks []*snapshotTask
	for _, t := range r.tables {
		p := t.state.Snapshot
		if !t.active || p == nil {
			continue
		}
		task := &snapshotTask{table: t, upstream: t.upstream, encoder: t.encoder, key: t.Key, progress: *p, skip: changesOnly(t.CapturedTable) && !p.Started}
		if !task.skip {
			if err := r.checkReadable(t.upstream, t.CapturedTable); err != nil {
				r.fail(t, err)
				continue
			}
		}
		switch {
		case p.Started:
			if task.changed = make(chan *keySet, 1); t.changed == nil {
				t.changed = &keySet{keys: map[string]struct{}{}}
			}
		case !task.skip:
			t.to.BeginSnapshot()
			r.dirty = true
		}
		tasks = append(tasks, task)
	}
	if len(tasks) > 0 {
		r.job = r.capture.startJob(ctx, tasks, r.noSlot, r.server.Standby)
	}
}

// releaseKeys passes the keys that changed during an interruption to the job, once the reader has reached the job's snapshot.
func (r *reader) releaseKeys() {
	if r.job == nil || r.job.at == 0 || r.at < r.job.at {
		return
	}
	for _, task := range r.job.tasks {
		if t := task.table; t.changed != nil && t.joined {
			task.changed <- t.changed
			t.changed, t.joined = nil, false
		}
	}
}

func (r *reader) handle(ctx context.Context, e snapshotEvent) error {
	switch e.kind {
	case snapshotTaken:
		r.job.at, r.noSlot = e.at, false
		for _, task := range r.job.tasks {
			if !task.progress.Started {
				r.pin(task.table, e.at)
			}
		}
		return nil
	case jobEnded:
		return r.endJob(e.err)
	}
	t := e.task.table
	switch e.kind {
	case tableLocked:
		// The table can no longer be altered. If it was since the job was planned, the job is replaced and its snapshot is not used.
		if err := r.check(ctx, t); err != nil || r.replan {
			return err
		}
		r.job.proceed <- struct{}{}
	case rowsRead:
		if e.progress != nil {
			t.state.Snapshot = e.progress
			if len(t.stored) < largeState || time.Since(e.task.saved) >= progressEvery {
				e.task.saved = time.Now()
				r.save(t)
			}
		}
		r.dirty = true
		return t.to.Send(ctx, e.rows...)
	case keysReread:
		r.pin(t, r.job.at)
	case tableCopied:
		if !e.task.skip && !e.task.progress.Inherited {
			t.to.EndSnapshot()
		}
		e.task.done, t.state.Snapshot, t.state.Synced = true, nil, true
		r.pin(t, r.job.at)
		r.save(t)
	case tableFailed:
		// The catalog may have a better explanation.
		if err := r.check(ctx, t); err != nil || r.replan {
			return err
		}
		e.task.done = true
		r.fail(t, e.err)
	}
	return nil
}

// endJob fails the unfinished tables if the server rejected the job, for example for lack of a free slot. The other tables continue.
func (r *reader) endJob(err error) error {
	job := r.job
	job.close()
	r.job = nil
	unfinished := slices.DeleteFunc(job.tasks, func(task *snapshotTask) bool { return task.done })
	switch code := sqlState(err); {
	case err == nil:
		r.replan = len(unfinished) > 0 // they were locked
	case code == "" || passes(code) && !strings.HasPrefix(code, "53"): // class 53 is insufficient resources
		return explain(err, "cannot take a snapshot")
	default:
		for _, task := range unfinished {
			r.fail(task.table, explain(err, "cannot take a snapshot of table %s", task.upstream.sql()))
		}
	}
	return nil
}
