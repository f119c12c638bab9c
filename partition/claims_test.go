package partition

import (
	"testing"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
)

// TestClaims: who relies on a fact and who breaks it disturb each other until one has ended, also over a failover, and nobody else does.
func TestClaims(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, 1, patient).startAll()
	since := c.must(0, 1, batchtest.Native(0, 0, "a")).Tick
	closed := func(tick ids.Tick) {
		t.Helper()
		poll.Until(t, "a tick closes", func() bool { now, ok := c.primary(0).host.Closed(0); return ok && now >= tick })
	}
	closed(since)
	claim := func(id uint64, claims replica.Claims) (replica.AppendResult, error) {
		claims.Since = max(claims.Since, since)
		return c.primary(0).request(AppendRequest{Stream: 3, Batch: batchtest.Native(0, 0, "-"), Transaction: id, Prepares: true, Claims: &claims})
	}
	end := func(id uint64, tick ids.Tick) {
		t.Helper()
		done := make(chan error, 1)
		c.primary(0).host.EndTransaction(0, TransactionEnd{ID: id, Tick: tick}, func(err error) { done <- err })
		if err := <-done; err != nil {
			t.Fatalf("transaction %d ends at %d: %v", id, tick, err)
		}
	}
	type outcome string
	const taken, waits, late outcome = "taken", "waits", "comes too late"
	expect := func(what string, want outcome, id uint64, claims replica.Claims) (res replica.AppendResult) {
		t.Helper()
		res, err := claim(id, claims)
		got := taken
		switch {
		case changed(err):
			got = late
		case fault.KindOf(err) == fault.Exhausted:
			got = waits
		case err != nil:
			t.Fatalf("%s: %v", what, err)
		}
		if got != want {
			t.Errorf("%s: it %s (%v), and not %s", what, got, err, want)
		}
		return res
	}
	facts := func(f ...uint64) []uint64 { return f }

	expect("the first to rely", taken, 1, replica.Claims{Relies: facts(7, 8)})
	expect("another who relies on the same", taken, 2, replica.Claims{Relies: facts(7)})
	expect("who breaks it", waits, 3, replica.Claims{Breaks: facts(7)})
	expect("who breaks something else", taken, 3, replica.Claims{Breaks: facts(9), Relies: facts(9)})
	expect("another who breaks that", waits, 4, replica.Claims{Breaks: facts(9)})
	end(1, 0)
	expect("who breaks it while one is left", waits, 4, replica.Claims{Breaks: facts(7)})
	expect("who breaks what nobody is left for", taken, 4, replica.Claims{Breaks: facts(8)})
	expect("another who breaks the same", taken, 5, replica.Claims{Breaks: facts(8)})
	end(2, 0)
	end(3, 0)
	last := expect("who breaks it at last", taken, 6, replica.Claims{Breaks: facts(7)})
	for id := range uint64(2) {
		end(4+id, 0)
	}
	end(6, last.Bound)
	expect("who relies on what it was", late, 7, replica.Claims{Relies: facts(7)})
	expect("who relies on what an aborted one was to break", taken, 7, replica.Claims{Relies: facts(8)})
	end(7, 0)
	closed(last.Bound)
	expect("who has seen it", taken, 8, replica.Claims{Since: last.Bound, Relies: facts(7)})

	err := c.change(0, ids.Epoch(c.config(0).Epoch), func(cfg *internalv1.PartitionConfig) error {
		cfg.Primary = cfg.Replicas[1]
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	open := c.must(0, 1, batchtest.Native(0, 0, "b")).Tick
	expect("who breaks it under another primary", waits, 9, replica.Claims{Breaks: facts(7)})
	end(8, 0)
	expect("who breaks it then", taken, 9, replica.Claims{Breaks: facts(7)})
	end(9, 0)
	expect("who relies on what an earlier primary has seen", late, 10, replica.Claims{Relies: facts(1)})
	closed(open)
	expect("who tries again later", taken, 10, replica.Claims{Since: open, Relies: facts(1)})
	end(10, 0)
}

// TestManyClaims: a transaction that claims more than is remembered by itself claims all.
func TestManyClaims(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 1, patient).startAll()
	since := c.must(0, 1, batchtest.Native(0, 0, "a")).Tick
	poll.Until(t, "a tick closes", func() bool { now, ok := c.primary(0).host.Closed(0); return ok && now >= since })
	claim := func(id uint64, claims replica.Claims) error {
		claims.Since = since
		_, err := c.primary(0).request(AppendRequest{Stream: 3, Batch: batchtest.Native(0, 0, "-"), Transaction: id, Claims: &claims})
		return err
	}
	all := make([]uint64, replica.MaxKeys+1)
	for i := range all {
		all[i] = uint64(i)
	}
	if err := claim(1, replica.Claims{Relies: all}); err != nil {
		t.Fatal(err)
	}
	if err := claim(2, replica.Claims{Breaks: []uint64{1 << 40}}); fault.KindOf(err) != fault.Exhausted {
		t.Errorf("another transaction: %v", err)
	}
	done := make(chan error, 1)
	c.primary(0).host.EndTransaction(0, TransactionEnd{ID: 1}, func(err error) { done <- err })
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if err := claim(2, replica.Claims{Breaks: []uint64{1, 1 << 40}}); err != nil {
		t.Errorf("after its end: %v", err)
	}
}

// TestSharedRows: rows that transactions leave as they are don't change, and others may do the same at once; who changes them is on his own.
func TestSharedRows(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 1, patient).startAll()
	since := c.must(0, 2, batchtest.Native(0, 0, "a")).Tick
	n := c.primary(0)
	poll.Until(t, "a tick closes", func() bool { now, ok := n.host.Closed(0); return ok && now >= since })
	row := []uint64{5}
	share := func(id uint64) (replica.AppendResult, error) {
		return n.request(AppendRequest{Stream: 2, Batch: batchtest.Native(0, 0, "a"), Transaction: id, Prepares: true, Claims: &replica.Claims{Since: since, Relies: row}})
	}
	change := func(id uint64) (replica.AppendResult, error) {
		return n.request(AppendRequest{Stream: 2, Batch: batchtest.Native(0, 0, "b"), Transaction: id, Prepares: true, Keys: row, UnchangedSince: since})
	}
	end := func(id uint64, tick ids.Tick) {
		t.Helper()
		done := make(chan error, 1)
		n.host.EndTransaction(0, TransactionEnd{ID: id, Tick: tick}, func(err error) { done <- err })
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	first, err := share(1)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := share(2); err != nil {
		t.Errorf("another shares the row: %v", err)
	}
	if _, err := change(3); !changed(err) {
		t.Errorf("it is changed meanwhile: %v", err)
	}
	end(1, first.Bound)
	end(2, 0)
	other, err := change(4)
	if err != nil {
		t.Fatalf("it is changed, and was shared before: %v", err)
	}
	if _, err := share(5); fault.KindOf(err) != fault.Exhausted {
		t.Errorf("it is shared while it is being changed: %v", err)
	}
	end(4, other.Bound)
	if _, err := share(5); !changed(err) {
		t.Errorf("it is shared as it was before a change: %v", err)
	}
}
