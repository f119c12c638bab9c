package txn

import (
	"context"
	"maps"
	"slices"

	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/internal/fault"
)

// maxAcknowledged bounds the jobs that one transaction acknowledges, so that they fit into one batch.
const maxAcknowledged = 100_000

// Acknowledge finishes jobs together with the open transaction, or at once if there is none. The receipts must be distinct.
func (wr *Writer) Acknowledge(ctx context.Context, receipts []queues.Receipt) error {
	c := wr.tc.tx.changes
	if !wr.tc.IsOpen() {
		c = &changeSet{}
	}
	if len(c.receipts)+len(receipts) > maxAcknowledged {
		return fault.SQL(fault.TooLarge, "54000", "a transaction can acknowledge at most %d jobs", maxAcknowledged)
	}
	if c.receipts == nil {
		c.receipts = make(map[queues.Receipt]bool, len(receipts))
	}
	for _, r := range receipts {
		if c.receipts[r] { // the transaction would apply the job's effect twice
			return r.Stale()
		}
	}
	for _, r := range receipts {
		c.receipts[r] = true
	}
	c.undone(func() {
		for _, r := range receipts {
			delete(c.receipts, r)
		}
	})
	if wr.tc.IsOpen() {
		return nil
	}
	return wr.commitChanges(ctx, c, 0, nil)
}

func (c *commitSet) acknowledge(receipts map[queues.Receipt]bool) (err error) {
	if len(receipts) > 0 {
		c.finished, err = c.en.queues.Acknowledgments(slices.Collect(maps.Keys(receipts)))
	}
	return err
}
