package queues

import (
	"bytes"
	"time"

	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/define"
)

// effectOf returns what a record of a change stream means for the queue's jobs. op is the record's own operation.
func (r *reader) effectOf(op ledger.Op, value []byte) (ledger.Op, error) {
	own, _, _ := bytes.Cut(value, []byte(`"`+define.ChangelogRowID+`":`))
	switch def := r.queue.def; {
	case bytes.HasSuffix(own, []byte(define.ChangelogReplaced)):
		return ledger.Replace, nil
	case op == ledger.Insert && def.StartNow:
		_, text, _ := bytes.Cut(own, []byte(`"`+define.ChangelogTime+`":"`))
		at, err := time.Parse(time.RFC3339Nano, string(bytes.TrimSuffix(text, []byte(`",`))))
		if err != nil {
			return op, fault.Wrap(fault.Corrupted, err, "the queue's change stream has an invalid time")
		}
		if uint64(at.UnixMicro()) <= def.CreatedTick { // by itself, the second half of an update adds a row without a job
			return ledger.UpdateTo, nil
		}
	}
	return op, nil
}
