package partition

import (
	"testing"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
)

// TestEndsOfProducers: a producer's transaction ends in two logs at the tick that its partition was prepared for, also over a failover; and in a table nobody else's is
// open meanwhile.
func TestEndsOfProducers(t *testing.T) {
	t.Parallel()
	const stream, table, ends = 1, 2, 3
	c := newCluster(t, 3, 1, patient)
	c.state.Streams[table-1].Stream.PrimaryKey = []string{"k"}
	c.state.Streams[ends-1].Internal, c.state.Streams[ends-1].Stream.Name = true, internaltable.Ends
	c.startAll()
	for _, log := range []ids.StreamID{stream, table} {
		c.mustRecords(0, log, batchtest.Kafka(7, 0, 0, batchtest.Transactional, "a"))
	}
	change := func(id uint64) error {
		_, err := c.primary(0).request(AppendRequest{Stream: table, Batch: batchtest.Native(0, 0, "b"), Transaction: id, Prepares: true, Keys: []uint64{1}})
		return err
	}
	end := func(e TransactionEnd) error {
		done := make(chan error, 1)
		c.primary(0).host.EndTransaction(0, e, func(err error) { done <- err })
		return <-done
	}
	if err := change(11); err != nil {
		t.Fatal(err)
	}
	prepared := make(chan outcomeOf, 1)
	go func() {
		res, err := c.primary(0).request(AppendRequest{Stream: ends, Batch: batchtest.Native(0, 0, "-"), Transaction: 20, Prepares: true, Ends: []ids.StreamID{stream, table}})
		prepared <- outcomeOf{res, err}
	}()
	poll.Until(t, "another transaction gives way", func() bool {
		err := change(13)
		if err == nil { // it came first
			err = end(TransactionEnd{ID: 13})
		}
		return fault.KindOf(err) == fault.Exhausted
	})
	select {
	case o := <-prepared:
		t.Fatalf("prepared while a transaction changes the table: %+v", o)
	default:
	}
	if err := end(TransactionEnd{ID: 11}); err != nil {
		t.Fatal(err)
	}
	o := <-prepared
	if o.err != nil || o.res.Bound == 0 {
		t.Fatalf("prepared: %+v", o)
	}
	if err := change(15); fault.KindOf(err) != fault.Exhausted {
		t.Errorf("a transaction in a table where a producer's is about to end: %v", err)
	}
	if err := c.change(0, ids.Epoch(c.config(0).Epoch), func(cfg *internalv1.PartitionConfig) error {
		cfg.Primary = cfg.Replicas[1]
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, "the new primary takes appends", func() bool {
		_, err := c.primary(0).request(AppendRequest{Stream: stream, Batch: batchtest.Native(0, 0, "c")})
		return err == nil
	})
	if err := change(17); fault.KindOf(err) != fault.Exhausted {
		t.Errorf("the same with a new primary: %v", err)
	}
	tick := o.res.Bound + 1
	for range 2 { // who tells of it may not have heard the answer
		marker, told := recordbatch.Marker(7, 0, true, 1, 1000), make(chan error, 2)
		e := TransactionEnd{ID: 20, Tick: tick}
		for _, log := range []ids.StreamID{stream, table} {
			e.Markers = append(e.Markers, Marker{Stream: log, Body: marker, CRC: recordbatch.Checksum(marker), Done: func(_ replica.AppendResult, err error) { told <- err }})
		}
		if err := end(e); err != nil {
			t.Fatal(err)
		}
		for range e.Markers {
			if err := <-told; err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, log := range []ids.StreamID{stream, table} {
		var at ids.Tick
		err := c.primary(0).host.Read(logformat.NewCursor(0, log, 0), func(b *logformat.Batch) (bool, error) {
			if b.Kafka && b.Committed && b.First < b.BaseOffset {
				at = b.Tick
			}
			return true, nil
		})
		if err != nil || at != tick {
			t.Errorf("the transaction counts from tick %d on in stream %d, not %d (%v)", at, log, tick, err)
		}
	}
	if err := change(19); err != nil {
		t.Errorf("a transaction in the table afterwards: %v", err)
	}
}
