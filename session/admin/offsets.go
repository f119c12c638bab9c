package admin

import (
	"context"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// OffsetChange is the effect of a reset on one partition.
type OffsetChange struct {
	Topic     string
	Partition int32
	From, To  int64 // From is -1 if the group had no offset
}

// ResetFields are the result columns of ResetOffsets.
var ResetFields = record.Schema{result.Text("topic"), result.BigInt("partition"), result.BigInt("previous"), result.BigInt("committed")}

// ResetOffsets runs ALTER CONSUMER GROUP ... RESET OFFSETS, and returns the previous and the new offset of each partition.
func (ex *Executor) ResetOffsets(ctx context.Context, st *syntax.ResetOffsets, out result.Output) (string, error) {
	const tag = "ALTER CONSUMER GROUP"
	if ex.tx.InBlock() {
		return "", fault.SQL(fault.Conflict, "25001", "%s cannot run inside a transaction block; it takes effect immediately, so end the transaction first", tag)
	}
	if err := ex.tx.Writable(tag); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, ex.tx.Timeout())
	defer cancel()
	changes, err := ex.cfg.Groups.ResetOffsets(ctx, ex.auth.Current(), st)
	if err != nil {
		return "", err
	}
	ex.cfg.Auditor.Succeeded(ex.auth.Current(), "RESET OFFSETS", st.Group)
	t := result.NewTable(ResetFields...)
	for _, c := range changes {
		var previous any
		if c.From >= 0 {
			previous = c.From
		}
		t.Add(c.Topic, int64(c.Partition), previous, c.To)
	}
	return tag, t.Write(out)
}
