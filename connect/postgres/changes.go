package postgres

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

const (
	// statusEvery is how often the server hears what it may forget, and is asked how far it is: in a database where only other tables change that moves on too.
	statusEvery = 2 * time.Second
	// pendingRows is how many changes are looked at together.
	pendingRows = 1000
)

// change is what happened to a row. Texts are by the stream's columns, nil for NULL.
type change struct {
	gone    [][]byte // the key of a row that isn't there any more; nil: there is none
	row     [][]byte // that is there now; nil: none
	missing []int    // its columns that the server left out, as the update did: see fillMissing
}

// follower applies the transactions that a slot tells.
type follower struct {
	*source
	p       position
	to      connect.Intake
	out     *sender
	columns []int // where those of the stream are in the server's rows; -1: nowhere
	skip    bool  // the transaction is in already
	since   pglogrepl.LSN
	began   time.Time // when it was committed
	pending []change
}

// follow reads the slot from a position on, until ctx ends or something fails.
func (s *source) follow(ctx context.Context, p position, to connect.Intake) (err error) {
	if err = s.publish(ctx); err != nil {
		return err
	}
	if s.log, err = s.openLog(ctx); err != nil {
		return err
	}
	s.confirmed.Store(uint64(p.At))
	err = pglogrepl.StartReplication(ctx, s.log.PgConn, s.slot, p.At, pglogrepl.StartReplicationOptions{Mode: pglogrepl.LogicalReplication,
		PluginArgs: []string{"proto_version '1'", "publication_names " + literal(quote(s.publication))}})
	if err != nil {
		return explain(err, "the replication slot %s can't be read", s.slot)
	}
	ctx, cancel := context.WithCancel(ctx)
	told := make(chan struct{})
	go func() {
		defer close(told)
		s.tellStatus(ctx)
	}()
	defer func() { cancel(); <-told }()
	f := &follower{source: s, p: p, to: to, out: newSender(s, to)}
	for {
		s.waits.Store(int64(time.Since(s.opened)))
		m, err := s.log.ReceiveMessage(ctx)
		s.waits.Store(0)
		if err != nil {
			return err
		}
		switch m := m.(type) {
		case *pgproto3.ErrorResponse:
			return pgconn.ErrorResponseToPgError(m)
		case *pgproto3.CopyData:
			if err = f.take(ctx, m.Data); err != nil {
				return err
			}
		}
	}
}

// Waits implements connect.Waiter: the server answers each status.
func (s *source) Waits() time.Duration {
	if since := s.waits.Load(); since != 0 {
		return time.Since(s.opened) - time.Duration(since)
	}
	return 0
}

// tellStatus tells the server what the cluster has on its disks. It goes on while the cluster takes nothing, so that the server doesn't give the reader up.
func (s *source) tellStatus(ctx context.Context) {
	every := time.NewTicker(statusEvery)
	defer every.Stop()
	for {
		at := pglogrepl.LSN(s.confirmed.Load())
		// An error is the reader's too.
		_ = pglogrepl.SendStandbyStatusUpdate(ctx, s.log.PgConn, pglogrepl.StandbyStatusUpdate{WALWritePosition: at, ReplyRequested: true})
		select {
		case <-ctx.Done():
			return
		case <-every.C:
		}
	}
}

func (f *follower) take(ctx context.Context, data []byte) error {
	switch data[0] {
	case pglogrepl.PrimaryKeepaliveMessageByteID:
		k, err := pglogrepl.ParsePrimaryKeepaliveMessage(data[1:])
		if err != nil {
			return err
		}
		// Between transactions: all that ended before is here.
		if f.since == 0 && k.ServerWALEnd > f.p.At {
			f.p = f.p.reached(k.ServerWALEnd)
			f.to.Reached(split, f.p.String())
		}
		if f.since == 0 {
			f.to.Behind(split, 0, 0)
		}
	case pglogrepl.XLogDataByteID:
		x, err := pglogrepl.ParseXLogData(data[1:])
		if err != nil {
			return err
		}
		m, err := pglogrepl.Parse(x.WALData)
		if err != nil {
			return fault.Wrap(fault.Internal, err, "a change can't be read")
		}
		return f.message(ctx, m)
	}
	return nil
}

func (f *follower) message(ctx context.Context, m pglogrepl.Message) error {
	switch m := m.(type) {
	case *pglogrepl.BeginMessage:
		f.since, f.began, f.skip = m.FinalLSN, m.CommitTime, m.FinalLSN < f.p.At
	case *pglogrepl.CommitMessage:
		if err := f.apply(ctx); err != nil {
			return err
		}
		f.since = 0
		if f.p.At < m.TransactionEndLSN {
			f.p = f.p.reached(m.TransactionEndLSN)
			f.to.Reached(split, f.p.String())
			f.to.Behind(split, -1, max(0, time.Since(f.began)))
		}
	case *pglogrepl.RelationMessage:
		if f.ours(m.RelationID) {
			return f.relation(ctx, m)
		}
	case *pglogrepl.InsertMessage:
		if f.ours(m.RelationID) {
			return f.add(ctx, nil, m.Tuple)
		}
	case *pglogrepl.UpdateMessage:
		if f.ours(m.RelationID) {
			return f.add(ctx, m.OldTuple, m.NewTuple)
		}
	case *pglogrepl.DeleteMessage:
		if f.ours(m.RelationID) {
			return f.add(ctx, m.OldTuple, nil)
		}
	case *pglogrepl.TruncateMessage:
		for _, id := range m.RelationIDs {
			if f.ours(id) && !f.skip {
				return f.truncate(ctx)
			}
		}
	}
	return nil
}

func (f *follower) ours(relation uint32) bool {
	return strconv.FormatUint(uint64(relation), 10) == f.table.oid
}

// relation finds the stream's columns, by their names, in the rows that follow. The server tells it again whenever the table was altered.
func (f *follower) relation(ctx context.Context, m *pglogrepl.RelationMessage) error {
	if err := f.apply(ctx); err != nil { // they have the columns of before
		return err
	}
	f.columns = make([]int, len(f.source.columns))
	for i := range f.columns {
		f.columns[i] = -1
	}
	for at, c := range m.Columns {
		i := f.source.columns.Index(c.Name)
		if i < 0 {
			f.spec.Log.Info("PostgreSQL's table has a column that isn't here; ALTER TABLE ... ADD takes its values from then on", "column", c.Name)
			continue
		}
		rows, err := f.conn.query(ctx, "SELECT format_type($1::oid, $2::int)", strconv.FormatUint(uint64(c.DataType), 10), strconv.Itoa(int(c.TypeModifier)))
		if err != nil {
			return err
		}
		if now := fieldOf(c.Name, string(rows[0][0])); !reads(f.source.columns[i], now) {
			return fault.New(fault.Invalid, "column %s of %s is of type %s by now, and %s here; drop the table here and create it anew", quote(c.Name), f.table.sql(), now.TypeName(), f.source.columns[i].TypeName())
		}
		f.columns[i] = at
	}
	for i, at := range f.columns {
		if at >= 0 {
			continue
		}
		name := f.source.columns[i].Name
		for _, k := range f.key {
			if k == i {
				return fault.New(fault.Invalid, "table %s has lost its column %s, which is the key here; drop the table here and create it anew", f.table.sql(), quote(name))
			}
		}
		f.spec.Log.Warn("PostgreSQL's table has lost a column: it is NULL in what changes from here on", "column", name)
	}
	return nil
}

// texts returns a row's values by the stream's columns, and those that the server left out.
func (f *follower) texts(t *pglogrepl.TupleData) (row [][]byte, missing []int) {
	row = make([][]byte, len(f.columns))
	for i, at := range f.columns {
		if at < 0 || at >= len(t.Columns) {
			continue
		}
		if row[i] = t.Columns[at].Data; t.Columns[at].DataType == pglogrepl.TupleDataTypeToast {
			missing = append(missing, i)
		}
	}
	return row, missing
}

// keyOf returns the key's texts; nil: there is no row, or its key has a NULL.
func (s *source) keyOf(row [][]byte) [][]byte {
	if row == nil {
		return nil
	}
	key := make([][]byte, len(s.key))
	for i, k := range s.key {
		if key[i] = row[k]; key[i] == nil {
			return nil
		}
	}
	return key
}

// add notes a change. old is the row before, or its key, where the server tells it.
func (f *follower) add(ctx context.Context, old, now *pglogrepl.TupleData) error {
	if f.skip {
		return nil
	}
	if f.columns == nil {
		return fault.New(fault.Internal, "a row of %s came before its columns", f.table.sql())
	}
	var c change
	var before [][]byte
	if old != nil {
		before, _ = f.texts(old)
		c.gone = f.keyOf(before)
	}
	if now != nil {
		c.row, c.missing = f.texts(now)
		rest := c.missing[:0]
		for _, i := range c.missing {
			if before == nil || before[i] == nil { // with REPLICA IDENTITY FULL it is known
				rest = append(rest, i)
			} else {
				c.row[i] = before[i]
			}
		}
		c.missing = rest
		if c.gone != nil && joined(c.gone) == joined(f.keyOf(c.row)) {
			c.gone = nil
		}
	}
	if f.pending = append(f.pending, c); len(f.pending) < pendingRows {
		return nil
	}
	return f.apply(ctx)
}

// joined makes one text of a key's, for comparison.
func joined(key [][]byte) string {
	var b strings.Builder
	for _, k := range key {
		fmt.Fprintf(&b, "%d:%s", len(k), k)
	}
	return b.String()
}

// apply sends the changes that are pending.
func (f *follower) apply(ctx context.Context) error {
	if len(f.pending) == 0 {
		return nil
	}
	if f.since < f.p.newest() {
		if err := f.leaveOutRead(ctx); err != nil {
			return err
		}
	}
	if err := f.fillMissing(ctx); err != nil {
		return err
	}
	for _, c := range f.pending {
		if c.gone != nil {
			key, err := f.rowKey(c.gone)
			if err != nil {
				return err
			}
			if err = f.out.Remove(ctx, key); err != nil {
				return err
			}
		}
		if c.row != nil {
			if err := f.out.put(ctx, c.row); err != nil {
				return err
			}
		}
	}
	f.pending = f.pending[:0]
	return f.out.Flush(ctx)
}

// rowKey makes the key of the stream's records.
func (s *source) rowKey(texts [][]byte) ([]byte, error) {
	key := make([]record.Value, len(texts))
	for i, text := range texts {
		var err error
		if key[i], err = s.columns[s.key[i]].Parse(string(text)); err != nil {
			return nil, fault.Wrap(fault.Invalid, err, "the key %q of a deleted row can't be read", text)
		}
	}
	return connect.RowKey(key), nil
}

// truncate deletes all rows.
func (f *follower) truncate(ctx context.Context) error {
	if err := f.apply(ctx); err != nil {
		return err
	}
	c, ok := f.to.(connect.Clearer)
	if !ok {
		return fault.New(fault.Unsupported, "table %s was truncated, and its rows can't be deleted here", f.table.sql())
	}
	if f.since < f.p.newest() { // some rows were read after it: the table is read anew
		if err := c.Clear(ctx); err != nil {
			return err
		}
		f.to.Reached(split, "")
		return fault.New(fault.Unavailable, "table %s was truncated while its rows were read; they are read again", f.table.sql())
	}
	return c.Clear(ctx)
}
