package queuesql

import (
	"context"
	"strconv"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

// outcomes has the defaults of each statement. The commit of ACKNOWLEDGE finishes its jobs, so the statement only checks them.
var outcomes = map[syntax.JobVerb]ledger.Outcome{
	syntax.AcknowledgeJobs: {Action: ledger.Check},
	syntax.ReleaseJobs:     {Action: ledger.Release, Duration: -1, Reason: queues.Released},
	syntax.RejectJobs:      {Action: ledger.Reject, Reason: queues.Rejected},
	syntax.ExtendJobs:      {Action: ledger.Extend, Duration: -1},
}

// Report runs ACKNOWLEDGE, RELEASE, REJECT and EXTEND.
func (ex *Executor) Report(ctx context.Context, st *syntax.ReportJobs) (tag string, err error) {
	o := outcomes[st.Verb]
	if err = ex.Tx.Writable(string(st.Verb)); err == nil && st.Duration != nil {
		o.Duration, err = durationOf(&st.Base, st.Duration)
	}
	if err == nil && st.WithoutAttempt {
		o.Action = ledger.Return
	}
	if err == nil && st.Reason != nil {
		o.Reason, err = textOf(&st.Base, st.Reason)
	}
	if err != nil {
		return "", err
	}
	receipts, delivered, err := ex.receiptsOf(ctx, st)
	if err == nil && len(receipts) == 0 { // an empty array
		return string(st.Verb) + " 0", nil
	}
	if err == nil && (st.Verb != syntax.AcknowledgeJobs || ex.Tx.IsOpen()) {
		var tick ids.Tick
		tick, err = ex.Queues.Report(ctx, receipts, o)
		ex.Reader.Acknowledge(tick)
	}
	if err == nil && st.Verb == syntax.AcknowledgeJobs {
		err = ex.acknowledge(ctx, receipts, delivered)
	}
	if err != nil {
		return "", err
	}
	return string(st.Verb) + " " + strconv.Itoa(len(receipts)), nil
}

// acknowledge finishes jobs. If another session has received them, the transaction may have looked for their rows in a snapshot that lacks those.
func (ex *Executor) acknowledge(ctx context.Context, receipts []queues.Receipt, delivered ids.Tick) error {
	if ex.Tx.IsOpen() {
		if err := ex.Catalog.CheckSeenTick(delivered); err != nil {
			return err
		}
		switch relation, err := ex.Reader.OutdatedRead(ctx, delivered); {
		case err != nil:
			return err
		case relation != "":
			return fault.SQL(fault.Conflict, "40001", "could not serialize access: the transaction read %q before the job was delivered, and may have missed its rows; "+
				"retry the transaction with the same receipt", relation).WithReason("SERIALIZATION_FAILURE")
		}
		ex.Reader.Advance(delivered)
	}
	return ex.Writer.Acknowledge(ctx, receipts)
}

// receiptsOf returns the distinct receipts of a statement and the tick of their last delivery, and checks the privileges on their queues.
func (ex *Executor) receiptsOf(ctx context.Context, st *syntax.ReportJobs) (_ []queues.Receipt, delivered ids.Tick, _ error) {
	var texts []string
	for _, operand := range st.Receipts {
		text, err := textOf(&st.Base, operand)
		if err != nil {
			return nil, 0, err
		}
		if texts = append(texts, elementsOf(text, queues.MaxReceive+1)...); len(texts) > queues.MaxReceive {
			return nil, 0, fault.SQL(fault.TooLarge, "54000", "%s accepts at most %d receipts", st.Verb, queues.MaxReceive)
		}
	}
	out, seen := make([]queues.Receipt, 0, len(texts)), make(map[queues.Receipt]bool, len(texts))
	for _, text := range texts {
		r, tick, err := queues.ParseReceipt(text)
		if err == nil && (len(out) == 0 || out[len(out)-1].Shard != r.Shard) {
			err = ex.authorize(ctx, r)
		}
		if err != nil {
			return nil, 0, err
		}
		if delivered = max(delivered, tick); !seen[r] {
			seen[r], out = true, append(out, r)
		}
	}
	return out, delivered, nil
}

func (ex *Executor) authorize(ctx context.Context, r queues.Receipt) error {
	var q *internalv1.QueueDef
	var c *catalogcache.Snapshot
	found, err := ex.Catalog.Lookup(ctx, func(now *catalogcache.Snapshot) bool {
		c, q = now, catalog.QueueByID(now.State, r.Shard.Queue)
		return q.GetName() != "" && ex.Queues.Exists(r.Shard)
	})
	if err != nil {
		return err
	}
	if !found {
		return r.Stale()
	}
	return ex.Auth.MayReport(c, q)
}

// elementsOf splits an array of receipts, in the syntax of PostgreSQL or JSON, into at most limit elements. Any other text is one element. A receipt
// has only hexadecimal digits, so there are no escapes to handle.
func elementsOf(text string, limit int) []string {
	if len(text) < 2 || text[:1]+text[len(text)-1:] != "{}" && text[:1]+text[len(text)-1:] != "[]" {
		return []string{text}
	}
	list := strings.TrimSpace(text[1 : len(text)-1])
	if list == "" {
		return nil
	}
	elements := strings.SplitN(list, ",", limit)
	for i, e := range elements {
		elements[i] = strings.Trim(strings.TrimSpace(e), `"`)
	}
	return elements
}
