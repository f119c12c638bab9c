package compaction

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
)

const (
	// movedBytes is the approximate size of a response with moved records.
	movedBytes = 256 << 10
	// movedRecordOverhead is the approximate encoded size of a moved record besides its keys and value.
	movedRecordOverhead = 16
	// movedHeartbeat is the longest time between two responses, which may be empty, while the old partition is read.
	movedHeartbeat = time.Second
)

// MovedRecords passes the requested records to send. They are complete only if it returns nil.
func (c *Compactor) MovedRecords(ctx context.Context, req *internalv1.MovedRecordsRequest, send func(*internalv1.MovedRecordsResponse) error) error {
	hd, l, err := c.parentLog(req)
	if err != nil {
		return err
	}
	pass := &compactionPass{compactor: c, hd: hd, l: l}
	if err := pass.prepare(); err != nil {
		return err
	}
	resp, size, sent := &internalv1.MovedRecordsResponse{}, 0, time.Now()
	collect := func(_ *logformat.Batch, key []byte, gone bool, offset ids.Offset) {
		switch hash := logformat.KeyHash(key); {
		case hash < req.FirstHash || hash > req.LastHash || uint32(ring.Partition(key, int(l.width))) != req.Partition:
		case !req.Contents:
			resp.Records = append(resp.Records, &internalv1.MovedRecord{RowKey: bytes.Clone(key), Offset: uint64(offset), Deleted: gone})
			size += len(key) + movedRecordOverhead
		case !gone:
			pass.want[offset] = string(key)
		}
	}
	flush := func() error {
		full := resp
		resp, size, sent = &internalv1.MovedRecordsResponse{}, 0, time.Now()
		return send(full)
	}
	cursor := logformat.NewCursor(hd.ID(), l.Stream, 0)
	cursor.MaxTick, cursor.Isolation, cursor.HideTrimmed = ids.Tick(l.widening.LastOldTick), logformat.InCommitOrder, true
	err = c.reader.Read(cursor, func(b *logformat.Batch) (bool, error) {
		if err := errors.Join(ctx.Err(), pass.decode(b, collect)); err != nil {
			return false, err
		}
		if err := pass.take(b); err != nil {
			return false, err
		}
		for _, r := range pass.pending {
			resp.Records = append(resp.Records, r.moved())
			if size += len(r.key) + len(r.record.key) + len(r.record.value) + movedRecordOverhead; size >= movedBytes {
				if err := flush(); err != nil {
					return false, err
				}
			}
		}
		if pass.pending = pass.pending[:0]; size < movedBytes && time.Since(sent) < movedHeartbeat {
			return true, nil
		}
		return true, flush()
	})
	if err != nil {
		return err
	}
	// A read skips what is removed meanwhile, which could be the tombstone of a record that it has returned.
	if now, after, err := c.parentLog(req); err != nil {
		return err
	} else if now != hd || after.PrimarySince != l.PrimarySince || after.Local != l.Local {
		return fault.New(fault.Unavailable, "partition %d changed while its rows were read", hd.ID())
	}
	return flush()
}

func (l *liveRecord) moved() *internalv1.MovedRecord {
	m := &internalv1.MovedRecord{RowKey: []byte(l.key), Offset: uint64(l.offset), Schema: l.schema, Value: l.record.value}
	if l.record.hasKey {
		m.Key = append([]byte{}, l.record.key...) // not nil, even if it is empty
	}
	return m
}

// parentLog returns the old partition from which a new one copies, if this node is its primary and knows that all its old records are committed.
func (c *Compactor) parentLog(req *internalv1.MovedRecordsRequest) (replica.Handle, *compacted, error) {
	def := c.cluster.Stream(ids.StreamID(req.Log))
	if !catalog.CopiesRows(def) || def.Widening.Attempt != req.Attempt {
		return nil, nil, fault.New(fault.Unavailable, "this node does not know that table %d is being widened", req.Log)
	}
	p, _ := ring.TopicOf(def.Stream.Topic).Place(int(req.Partition % def.Widening.From))
	if hd := c.driver.Replica(p); hd != nil {
		var l *compacted
		hd.View(func(r *replica.Replica) {
			if closed, ok := r.Sequencer().ClosedTick(); ok && closed >= ids.Tick(def.Widening.LastOldTick) {
				l = describeTable(r, def)
			}
		})
		if l != nil {
			return hd, l, nil
		}
	}
	return nil, nil, fault.New(fault.NotPrimary, "partition %d has no working primary on this node", p)
}
