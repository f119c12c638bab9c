package mysql

import (
	"context"

	logged "github.com/go-mysql-org/go-mysql/mysql"
)

// After a failover, a table continues at the first transaction that it lacks. The new server may have logged that one before others that the table has, for
// instance if someone once wrote to the replica directly. The table must skip those others.

// replay describes the transactions after a table's position that it has already applied.
type replay struct {
	GTIDs string `json:"gtids"`
	// File and Offset are the end of the log at the time of the failover. MariaDB may reuse sequence numbers later.
	File   string `json:"file"`
	Offset uint64 `json:"offset"`

	parsed logged.GTIDSet
}

// noteReplay records a table's transactions before its position is translated to this server's coordinates.
func (r *reader) noteReplay(ctx context.Context, f *feed, gtids logged.GTIDSet) error {
	end, err := r.server.logEnd(ctx)
	if err != nil {
		return err
	}
	if earlier := f.state.Replay; earlier != nil && !r.server.mariadb { // the previous failover is still being replayed
		gtids = gtids.Clone()
		if err = gtids.Update(earlier.GTIDs); err != nil {
			return err
		}
	}
	f.state.Replay, f.dirty = &replay{GTIDs: gtids.String(), File: end.file, Offset: end.offset}, true
	return nil
}

// skipReplayed hides the current transaction from the tables that have applied it. gtid returns a set with only that transaction.
func (r *reader) skipReplayed(gtid func() logged.GTIDSet) (err error) {
	for _, f := range r.feeds {
		p := f.state.Replay
		if p == nil || f.phase != following {
			continue
		}
		if !r.log.at.before(coordinates{p.File, p.Offset}) {
			f.state.Replay, f.dirty = nil, true
			continue
		}
		if p.parsed == nil {
			if p.parsed, err = logged.ParseGTIDSet(r.server.flavor(), p.GTIDs); err != nil {
				return err
			}
		}
		if own := gtid(); own != nil && p.parsed.Contain(own) {
			f.phase = skipping
		}
	}
	return nil
}

// endTransaction leaves the current transaction.
func (r *reader) endTransaction() {
	r.txn = nil
	for _, f := range r.feeds {
		if f.phase == skipping {
			f.phase = following
		}
	}
}
