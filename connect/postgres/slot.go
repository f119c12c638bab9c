package postgres

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
)

const (
	// releaseTimeout bounds the wait for an earlier reader's server process to exit.
	releaseTimeout = 30 * time.Second
	// retryPause is the time between two looks at a condition on the server.
	retryPause = 10 * time.Millisecond
)

// slotInfo is a row of pg_replication_slots.
type slotInfo struct {
	confirmed lsn
	invalid   bool // the server has removed WAL or catalog rows that the slot needs
	failover  bool
	synced    bool // it is a standby's copy of the primary's slot
}

// findSlot returns nil if the capture's slot does not exist.
func (c *capture) findSlot(ctx context.Context) (*slotInfo, error) {
	row, err := c.conn.row(ctx, `SELECT plugin = 'pgoutput' AND database = current_database(), coalesce(confirmed_flush_lsn, '0/0'),
  wal_status = 'lost' OR (to_jsonb(s) ->> 'conflicting')::bool, to_jsonb(s) ->> 'failover', (to_jsonb(s) ->> 'synced')::bool AND pg_is_in_recovery()
FROM pg_replication_slots s WHERE slot_name = $1`, c.slot)
	if err != nil || row == nil {
		return nil, explain(err, "cannot look up replication slot %s", c.slot)
	}
	if row[0] != "t" {
		return nil, &connect.OptionError{Option: "slot", Message: "replication slot " + c.slot + " is not a pgoutput slot of this database", Hint: "name another slot"}
	}
	confirmed, err := parseLSN(row[1])
	return &slotInfo{confirmed: confirmed, invalid: row[2] == "t", failover: row[3] == "true", synced: row[4] == "t"}, err
}

// releaseSlot waits until no server process uses a slot. It terminates a process of this capture, whose node may have died, but no other client's.
func (c *capture) releaseSlot(ctx context.Context, session *conn, slot string) error {
	for deadline := time.Now().Add(releaseTimeout); ; {
		row, err := session.row(ctx, `SELECT active_pid, a.application_name, CASE WHEN starts_with(slot_name, $2) OR a.application_name = $3 THEN pg_terminate_backend(active_pid) END
FROM pg_replication_slots LEFT JOIN pg_stat_activity a ON a.pid = active_pid WHERE slot_name = $1 AND active`, slot, c.ownName, "millrace "+strings.TrimPrefix(c.ownName, "millrace_"))
		if err != nil || row == nil {
			return explain(err, "cannot release replication slot %s", slot)
		}
		if time.Now().After(deadline) || row[2] == "" && time.Until(deadline) < releaseTimeout-2*time.Second {
			return fault.New(fault.Unavailable, "replication slot %s is in use by server process %s (%s); stop that client, or name another slot", slot, row[0], row[1])
		}
		if retry.Pause(ctx, retryPause) != nil {
			return context.Cause(ctx)
		}
	}
}

func (c *capture) dropSlot(ctx context.Context) error {
	for {
		if err := c.releaseSlot(ctx, c.conn, c.slot); err != nil {
			return err
		}
		_, err := c.conn.query(ctx, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1", c.slot)
		if sqlState(err) != objectInUse {
			return explain(err, "cannot drop replication slot %s", c.slot)
		}
	}
}

// createSlot creates a slot and exports a snapshot, which contains exactly the transactions before the returned LSN and lasts until the session is used
// again. The server first waits for all transactions that are running. The slot is temporary unless it is the capture's.
func (c *capture) createSlot(ctx context.Context, session *conn, slot string, standby bool) (at lsn, snapshot string, err error) {
	sql := "CREATE_REPLICATION_SLOT " + quote(slot)
	switch {
	case slot != c.slot:
		sql += " TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT"
	case session.version() >= 17 && !standby:
		sql += " LOGICAL pgoutput (SNAPSHOT 'export', FAILOVER true)"
	default:
		sql += " LOGICAL pgoutput EXPORT_SNAPSHOT"
	}
	slow := time.AfterFunc(10*time.Second, func() {
		c.spec.Log.Warn("the snapshot is waiting for transactions that are running in PostgreSQL", "slot", slot)
	})
	defer slow.Stop()
	row, err := session.command(ctx, sql, 3)
	if err != nil {
		return 0, "", err
	}
	at, err = parseLSN(row[1])
	return at, row[2], err
}

// advanceSlot releases the WAL before a position while no reader uses the slot.
func (c *capture) advanceSlot(ctx context.Context, to lsn) error {
	if err := c.connect(ctx); err != nil {
		return err
	}
	_, err := c.conn.query(ctx, `SELECT pg_replication_slot_advance(slot_name, target) FROM pg_replication_slots,
  least($2::pg_lsn, CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END) target
WHERE slot_name = $1 AND NOT active AND wal_status <> 'lost' AND confirmed_flush_lsn < target`, c.slot, to.String())
	if sqlState(err) == objectInUse {
		return nil // the last reader is still exiting
	}
	return explain(err, "cannot advance replication slot %s", c.slot)
}

// history identifies a sequence of WAL.
type history struct {
	System   string `json:"system"`
	Timeline int    `json:"timeline"`
	Standby  bool   `json:"standby,omitempty"`
}

// serverInfo describes the WAL of the server that a capture is connected to.
type serverInfo struct {
	history
	end   lsn
	forks map[int]lsn // where the current timeline's history left each earlier timeline
}

// identify queries the server over a replication session.
func (c *conn) identify(ctx context.Context) (*serverInfo, error) {
	row, err := c.command(ctx, "IDENTIFY_SYSTEM", 3)
	if err != nil {
		return nil, err
	}
	s := &serverInfo{history: history{System: row[0]}, forks: map[int]lsn{}}
	s.Timeline, _ = strconv.Atoi(row[1]) // an invalid timeline matches no stored one
	if s.end, err = parseLSN(row[2]); err != nil {
		return nil, err
	}
	if row, err = c.command(ctx, "SELECT pg_is_in_recovery()", 1); err != nil {
		return nil, err
	}
	if s.Standby = row[0] == "t"; s.Timeline <= 1 {
		return s, nil
	}
	row, err = c.command(ctx, fmt.Sprint("TIMELINE_HISTORY ", s.Timeline), 2)
	if sqlState(err) == undefinedFile {
		return s, nil // a server that was restored from a backup may lack the file
	}
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(row[1]) {
		var timeline int
		var text string
		if _, err := fmt.Sscan(line, &timeline, &text); err == nil { // the other lines are empty or comments
			s.forks[timeline], _ = parseLSN(text)
		}
	}
	return s, nil
}

// continues returns an error unless the slot can deliver exactly the changes that follow a position in the given history.
func (s *serverInfo) continues(was history, at lsn, name string, slot *slotInfo) error {
	fork := s.forks[was.Timeline]
	switch {
	case was.System != "" && was.System != s.System:
		return fault.New(fault.NotFound, "the server is not the one that the table was captured from: its system identifier is %s instead of %s", s.System, was.System)
	case slot.invalid:
		return fault.New(fault.NotFound, "the server has invalidated replication slot %s, for example because of max_slot_wal_keep_size, so the changes since %s are lost", name, at)
	case slot.confirmed > at:
		return fault.New(fault.NotFound, "replication slot %s was recreated or read by another client, so the changes from %s to %s are lost", name, at, slot.confirmed)
	// A standby changes its timeline without interrupting the reader, which then confirms positions in the new one.
	case was.System != "" && was.Timeline != s.Timeline && at > fork && !(was.Standby && fork != 0 && slot.confirmed > fork):
		return fault.New(fault.NotFound, "after a failover or recovery, the server lacks WAL before %s that the table has already received", at)
	case at > s.end && !s.Standby:
		return fault.New(fault.NotFound, "the server's WAL ends at %s, before the table's position %s, so it was restored to an earlier state", s.end, at)
	}
	return nil
}
