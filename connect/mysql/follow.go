package mysql

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	logged "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
	"github.com/google/uuid"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// follower applies the transactions that the log tells.
type follower struct {
	*source
	p    position
	to   connect.Intake
	out  *sender
	log  *binlog
	ids  logged.GTIDSet // of all transactions that are in; nil: the position is a spot
	at   spot           // up to where the log was read
	rel  *relation      // nil: the table's rows weren't told yet, or it was altered since
	part *part          // of the table, while the log comes to where it is of

	inside  bool   // a transaction was begun
	many    bool   // it has several statements, and an end
	id      func() // adds its id to the others
	changed bool   // it has changed rows
	xa      string // its name, if it is of several systems
}

// follow opens the log behind a position; without one, where it ends.
func (s *source) follow(ctx context.Context, from string, to connect.Intake) (*follower, error) {
	f := &follower{source: s, to: to, out: newSender(s, to)}
	var err error
	if from != "" {
		if f.p, err = parsePosition(from); err != nil {
			return nil, err
		}
	} else if f.p, err = s.begin(ctx, to); err != nil {
		return nil, err
	}
	place, server, isSpot := parseSpot(f.p.At)
	if f.at = place; !isSpot {
		if f.ids, err = logged.ParseGTIDSet(s.flavor(), f.p.At); err != nil {
			return nil, fault.Wrap(fault.Corrupted, err, "the position %q can't be read", f.p.At)
		}
		if err = s.hasRead(ctx, f.ids); err != nil {
			return nil, err
		}
	} else if server != s.server.name() {
		return nil, s.lost("it is another server than the one that was read to %s, and nothing says where its log has the same; with GTIDs on both (gtid_mode = ON) it would", f.p.At)
	}
	if f.log, err = s.openLog(f.p.At); err != nil {
		return nil, f.explain(err, "the server's log can't be read")
	}
	return f, nil
}

func (s *source) flavor() string {
	if s.server.mariadb {
		return logged.MariaDBFlavor
	}
	return logged.MySQLFlavor
}

// lost is the error of a source that can't go on, and has to begin anew.
func (s *source) lost(format string, args ...any) error {
	return fault.New(fault.NotFound, "%s; to read the table anew, run ALTER TABLE %s RESUME WITH (start = 'earliest')", fmt.Sprintf(format, args...), s.spec.Name)
}

// explain says of an error of the log's what to do.
func (f *follower) explain(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	text := err.Error()
	switch code := codeOf(err); {
	case code == 4052, strings.Contains(text, "same server_uuid/server_id"): // the first is MariaDB's
		return fault.Wrap(fault.Conflict, err, "another reader of the log, or a replica, has the server_id %d too; name another one with the option server_id", f.source.id)
	case code != logged.ER_MASTER_FATAL_ERROR_READING_BINLOG:
		return explain(err, format, args...)
	case strings.Contains(text, "max_allowed_packet"):
		return fault.Wrap(fault.Invalid, err, "a change is larger than the server sends; raise its max_allowed_packet")
	}
	return f.lost("the server's log doesn't go on from %s, up to where it was read: that was purged, or the log is another server's (%s)", f.p.At, text)
}

// step takes the next event.
func (f *follower) step(ctx context.Context) error {
	f.waits.Store(int64(time.Since(f.opened)))
	h, raw, err := f.log.next(ctx)
	f.waits.Store(0)
	if err != nil {
		return err
	}
	return f.event(ctx, h, raw)
}

func (f *follower) event(ctx context.Context, h *replication.EventHeader, raw []byte) error {
	if h.LogPos > 0 {
		f.at.offset = uint64(h.LogPos)
	}
	body := raw[replication.EventHeaderSize:]
	switch h.EventType {
	case replication.ROTATE_EVENT:
		f.at = spot{string(body[8:]), binary.LittleEndian.Uint64(body)}
	case replication.HEARTBEAT_EVENT:
		f.at.file = string(body)
		f.idle()
	case replication.MARIADB_GTID_EVENT, replication.GTID_EVENT, replication.ANONYMOUS_GTID_EVENT, replication.GTID_TAGGED_LOG_EVENT:
		return f.begun(raw)
	case replication.QUERY_EVENT, replication.MARIADB_QUERY_COMPRESSED_EVENT:
		e, err := f.log.parser.Parse(raw)
		if err != nil {
			return err
		}
		q := e.Event.(*replication.QueryEvent)
		return f.statement(ctx, h, string(q.Schema), string(q.Query))
	case replication.XID_EVENT:
		return f.commit(ctx, h)
	case replication.XA_PREPARE_LOG_EVENT:
		if f.changed && len(body) > 0 && body[0] == 0 { // and not committed with it
			f.p.Prepared = append(slices.Clip(f.p.Prepared), f.xa)
		}
		return f.commit(ctx, h)
	case replication.TRANSACTION_PAYLOAD_EVENT:
		return unpack(raw, func(h *replication.EventHeader, one []byte) error { return f.event(ctx, h, one) })
	case replication.TABLE_MAP_EVENT:
		return f.tableMap(ctx, raw)
	case replication.PARTIAL_UPDATE_ROWS_EVENT:
		if f.rel != nil && f.rel.id == tableID(body) {
			return f.incomplete("binlog_row_value_options", "")
		}
	default:
		if isRows(h.EventType) && f.rel != nil && f.rel.id == tableID(body) {
			return f.rows(ctx, raw)
		}
	}
	return nil
}

func isRows(t replication.EventType) bool {
	return t >= replication.WRITE_ROWS_EVENTv0 && t <= replication.DELETE_ROWS_EVENTv1 || t >= replication.WRITE_ROWS_EVENTv2 && t <= replication.DELETE_ROWS_EVENTv2 ||
		t >= replication.MARIADB_WRITE_ROWS_COMPRESSED_EVENT_V1 && t <= replication.MARIADB_DELETE_ROWS_COMPRESSED_EVENT_V1
}

// begun notes the id of the transaction that begins.
func (f *follower) begun(raw []byte) error {
	e, err := f.log.parser.Parse(raw)
	if err != nil {
		return err
	}
	f.inside, f.many = true, false
	switch e := e.Event.(type) {
	case *replication.MariadbGTIDEvent:
		f.many = !e.IsStandalone()
		f.id = func() { f.ids.(*logged.MariadbGTIDSet).Sets[e.GTID.DomainID] = &e.GTID }
	case *replication.GTIDEvent:
		f.id = f.add(e)
	case *replication.GtidTaggedLogEvent:
		f.id = f.add(&e.GTIDEvent)
	}
	return nil
}

func (f *follower) add(e *replication.GTIDEvent) func() {
	server, err := uuid.FromBytes(e.SID)
	if err != nil || e.GNO == 0 { // anonymous
		return nil
	}
	return func() { f.ids.(*logged.MysqlGTIDSet).AddGTIDWithTag(server, e.Tag, e.GNO) }
}

// idle notes that there was nothing to tell.
func (f *follower) idle() {
	if f.inside {
		return
	}
	if f.ids == nil { // else the file may be purged one day, with nothing in it
		f.reached()
	}
	f.to.Behind(split, 0, 0)
}

// reached tells the position.
func (f *follower) reached() {
	if f.ids != nil {
		f.p.At = f.ids.String()
	}
	if f.ids == nil || len(f.p.At) > positionBytes { // very many servers have written there
		f.p.At = f.at.on(f.server.name())
	}
	f.to.Reached(split, f.p.String())
}

// commit ends a transaction.
func (f *follower) commit(ctx context.Context, h *replication.EventHeader) error {
	if err := f.out.Flush(ctx); err != nil {
		return err
	}
	if f.id != nil && f.ids != nil {
		f.id()
	}
	f.inside, f.many, f.changed, f.id, f.xa = false, false, false, nil, ""
	f.reached()
	f.to.Behind(split, -1, max(0, time.Since(time.Unix(int64(h.Timestamp)+1, 0)))) // the log has seconds
	return nil
}

// statement takes what the log has as a text: the begin and end of transactions, and what isn't changes of rows.
func (f *follower) statement(ctx context.Context, h *replication.EventHeader, database, text string) error {
	t := &tokens{rest: text}
	switch t.next().word() {
	case "BEGIN":
		f.inside, f.many = true, true
		return nil
	case "COMMIT":
		return f.commit(ctx, h)
	case "ROLLBACK":
		if t.skip("TO") {
			return nil
		}
		return f.commit(ctx, h)
	case "SAVEPOINT":
		return nil
	case "XA":
		return f.distributed(ctx, h, t)
	}
	var err error
	switch effectOf(text, database, f.ours) {
	case truncated:
		err = f.truncate(ctx)
	case altered:
		err = f.altered(ctx)
	case replaced:
		err = f.lost("table %s was dropped or renamed there, or exchanged as a whole or in part, by %.100q", f.table.sql(), text)
	case unlogged:
		err = f.incomplete("binlog_format", "ROW")
	}
	if err != nil || f.many {
		return err
	}
	return f.commit(ctx, h)
}

// distributed follows a transaction of several systems. The log has its changes when it is prepared, and later what has become of it.
func (f *follower) distributed(ctx context.Context, h *replication.EventHeader, t *tokens) error {
	what := t.next().word()
	name := strings.TrimSpace(t.rest)
	switch what {
	case "START", "BEGIN":
		f.inside, f.many = true, true
		return nil
	case "END": // and not START, which MariaDB has elsewhere
		f.xa = name
		return nil
	}
	if i := slices.Index(f.p.Prepared, name); i >= 0 {
		if what == "ROLLBACK" {
			return f.lost("a distributed transaction that had changed table %s was rolled back after it was prepared", f.table.sql())
		}
		f.p.Prepared = slices.Delete(slices.Clone(f.p.Prepared), i, i+1)
	}
	return f.commit(ctx, h)
}

// ours tells whether a table is the captured one; without a table, whether the database is its.
func (f *follower) ours(schema, table string) bool {
	same := func(a, b string) bool { return a == b }
	if f.server.values["lower_case_table_names"] != "0" {
		same = strings.EqualFold
	}
	return same(schema, f.table.schema) && (table == "" || same(table, f.table.name))
}

// incomplete is the error for a change that the log tells in part, as the session that made it had a setting of its own.
func (f *follower) incomplete(setting, value string) error {
	return f.lost("the log doesn't tell all of a change of table %s; %s", f.table.sql(), f.server.set(setting, value))
}

// rows applies the changes of an event.
func (f *follower) rows(ctx context.Context, raw []byte) error {
	e, err := f.log.parser.Parse(raw)
	if err != nil {
		return fault.Wrap(fault.Internal, err, "a change can't be read")
	}
	rows := e.Event.(*replication.RowsEvent)
	f.changed, f.rel.used = true, true
	kind := rows.Type()
	for i := 0; i < len(rows.Rows); i++ {
		var gone, there [][]byte
		if kind != replication.EnumRowsEventTypeInsert {
			gone = f.rel.row(rows.Rows[i], f.key)
		}
		if kind == replication.EnumRowsEventTypeUpdate {
			i++
		}
		if kind != replication.EnumRowsEventTypeDelete {
			if len(rows.SkippedColumns[i]) > 0 && f.rel.lacks(rows.SkippedColumns[i]) {
				return f.incomplete("binlog_row_image", "FULL")
			}
			there = f.rel.row(rows.Rows[i], nil)
		}
		if err = f.change(ctx, gone, there); err != nil {
			return err
		}
	}
	return nil
}

// change applies that of a row: of the one before only the key counts.
func (f *follower) change(ctx context.Context, gone, there [][]byte) error {
	if gone != nil && there != nil && !slices.ContainsFunc(f.key, func(k int) bool { return !bytes.Equal(gone[k], there[k]) || gone[k] == nil }) {
		gone = nil
	}
	if gone != nil {
		key, err := f.rowKey(gone)
		if err != nil {
			return err
		}
		if f.part.overtake(key); key != nil {
			if err = f.out.Remove(ctx, key); err != nil {
				return err
			}
		}
	}
	if there == nil {
		return nil
	}
	if f.part != nil {
		key, err := f.rowKey(there)
		if err != nil {
			return err
		}
		f.part.overtake(key)
	}
	return f.out.put(ctx, there)
}

// truncate deletes all rows. Those of the part that is held are told by the log too, if they are newer.
func (f *follower) truncate(ctx context.Context) error {
	if err := f.out.Flush(ctx); err != nil {
		return err
	}
	c, ok := f.to.(connect.Clearer)
	if !ok {
		return fault.New(fault.Unsupported, "table %s was truncated, and its rows can't be deleted here", f.table.sql())
	}
	if f.part != nil {
		f.part.rows, f.part.keys = nil, nil
	}
	return c.Clear(ctx)
}
