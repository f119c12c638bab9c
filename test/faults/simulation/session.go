package simulation

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// driverApplication is the application_name of the sessions that run a step's statements.
const driverApplication = "driver"

// session is a PostgreSQL connection to a node.
type session struct {
	w      *world
	member *member
	conn   *pgconn.PgConn
}

// result holds the rows of a statement, as text by column name. NULL is the empty string.
type result []map[string]string

func (r result) column(name string) (values []string) {
	for _, fields := range r {
		values = append(values, fields[name])
	}
	return values
}

func (r result) rows() (rows []row) {
	for _, fields := range r {
		rows = append(rows, rowOf(fields))
	}
	return rows
}

func rowOf(fields map[string]string) row {
	return row{integer(fields["id"]), integer(fields["k"]), integer(fields["v"])}
}

func integer(text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return null
	}
	return n
}

func fieldsOf(columns []pgconn.FieldDescription, values [][]byte) map[string]string {
	fields := map[string]string{}
	for i, c := range columns {
		fields[c.Name] = string(values[i])
	}
	return fields
}

// connectTimeout bounds how long a client tries one node before it turns to the next.
const connectTimeout = 2 * time.Second

func (w *world) dial(m *member, application string) (*session, error) {
	cfg, err := pgconn.ParseConfig(fmt.Sprintf("host=%s port=%d user=admin password=none dbname=millrace sslmode=disable application_name=%s", m.ip, pgPort, application))
	w.must(err)
	cfg.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }
	cfg.DialFunc = func(ctx context.Context, _, addr string) (net.Conn, error) { return w.clients.Dial(ctx, addr, 0) }
	ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
	defer cancel()
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	return &session{w, m, conn}, err
}

// connect returns a session that sees everything that the model contains, on the given node or else on the next one that can provide it.
func (w *world) connect(first int, application string) (c *session, err error) {
	for i := range w.members {
		if c, err = w.dial(w.members[(first+i)%len(w.members)], application); err != nil {
			continue
		}
		if _, err = c.send(fmt.Sprintf("SET min_tick = %d; SELECT current_tick()", w.minTick.Load()), connectTimeout); err == nil {
			return c, nil
		}
		c.close()
	}
	return nil, fmt.Errorf("no node is available: %v", err) // not wrapped, because the error is not that of a statement
}

// open is connect for the driver, and waits for a node.
func (w *world) open() (c *session) {
	w.eventually("availability", func() string {
		var err error
		c, err = w.connect(w.step.number("via"), driverApplication)
		return complaint(err)
	})
	return c
}

func complaint(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func (c *session) close() { _ = c.conn.Conn().Close() } // closing twice is the only error

// send runs statements, and returns the rows of the last one that has any.
func (c *session) send(sql string, timeout time.Duration) (out result, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	results, err := c.conn.Exec(ctx, sql).ReadAll()
	for _, r := range results {
		if len(r.Rows) > 0 {
			out = nil
		}
		for _, values := range r.Rows {
			out = append(out, fieldsOf(r.FieldDescriptions, values))
		}
	}
	return out, err
}

// exec is send with a line in the trace.
func (c *session) exec(sql string) (result, error) {
	out, err := c.send(sql, patience)
	c.note(sql, err)
	return out, err
}

// copyFrom runs COPY FROM STDIN. The driver's own method waits for the network with a mutex held.
func (c *session) copyFrom(sql string, data []byte) (err error) {
	defer func() { c.note(sql, err) }()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	out := c.conn.Frontend()
	out.Send(&pgproto3.Query{String: sql})
	out.Send(&pgproto3.CopyData{Data: data})
	out.Send(&pgproto3.CopyDone{})
	for err = out.Flush(); err == nil; {
		var received pgproto3.BackendMessage
		received, err = c.conn.ReceiveMessage(ctx)
		switch m := received.(type) {
		case *pgproto3.ErrorResponse:
			return pgconn.ErrorResponseToPgError(m)
		case *pgproto3.ReadyForQuery:
			return nil
		}
	}
	return err
}

func (c *session) note(sql string, err error) {
	if err == nil {
		c.w.logf("  n%d %s%s", c.member.number, Succeeded, sql)
		return
	}
	c.w.logf("  n%d error: %s: %v %s", c.member.number, sql, err, reasonOf(err))
	if pgconn.Timeout(err) {
		c.w.fail("availability", "no answer after %v to %s", patience, sql)
	}
}

// Succeeded precedes each statement in the trace that has succeeded.
const Succeeded = "ok: "

// noteTick makes later sessions see what this one has written. The present time stands in for the tick of a catalog change, which clients
// cannot learn.
func (c *session) noteTick() error {
	now := time.Now().UnixMicro()
	out, err := c.send("SET statement_timeout = 0; SELECT current_tick() AS tick", connectTimeout)
	if err != nil {
		return err
	}
	c.w.raiseMinTick(max(integer(out[0]["tick"]), now))
	return nil
}

func (w *world) raiseMinTick(tick int64) {
	for old := w.minTick.Load(); tick > old && !w.minTick.CompareAndSwap(old, tick); {
		old = w.minTick.Load()
	}
}

// catchUp makes later sessions see everything that has happened.
func (w *world) catchUp() {
	w.eventually("availability", func() string {
		c := w.open()
		defer c.close()
		return complaint(c.noteTick())
	})
}

func reasonOf(err error) string {
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pg.Routine
	}
	return ""
}

// is reports whether an error has one of the given SQLSTATEs or reasons.
func is(err error, codes ...string) bool {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	return ok && (slices.Contains(codes, pg.Code) || slices.Contains(codes, pg.Routine))
}

// transient reports whether an error may be the effect of a fault, so that a client should try again.
func transient(err error) bool {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	return !ok || strings.HasPrefix(pg.Code, "08") ||
		is(err, "53000", "57P01", "57P03", "57014", "40001", "40003", "OUTCOME_UNKNOWN", "TABLE_BUSY", "RECORDS_IN_USE", "BEING_REPLACED", "TRANSACTION_ABORTED", "JOB_CONTINUES")
}

// tolerate fails the run unless an error is transient.
func (w *world) tolerate(err error) {
	if err != nil && !transient(err) {
		w.fail("error", "%v %s", err, reasonOf(err))
	}
}

// tryQuery runs a statement without effects once.
func (w *world) tryQuery(sql string) (result, error) {
	c := w.open()
	defer c.close()
	return c.exec(sql)
}

// query repeats a statement without effects until it succeeds.
func (w *world) query(sql string) (out result) {
	w.eventually("availability", func() string {
		var err error
		out, err = w.tryQuery(sql)
		w.tolerate(err)
		return complaint(err)
	})
	return out
}

// rejects reports whether a statement fails with one of the given codes. It must not have effects otherwise.
func (w *world) rejects(sql string, codes ...string) (rejected bool) {
	w.eventually("availability", func() string {
		_, err := w.tryQuery(sql)
		if rejected = is(err, codes...); rejected {
			return ""
		}
		w.tolerate(err)
		return complaint(err)
	})
	return rejected
}

// change is a statement with effects.
type change struct {
	sql string
	// refusals are the SQLSTATEs or reasons with which the product may decline the statement.
	refusals []string
	// happened resolves an unknown outcome, and fails the run if the statement took effect in part. If it is nil, the statement must be
	// idempotent, or fail with one of alreadyDone when it is repeated.
	happened func() bool
}

// alreadyDone are the SQLSTATEs for an object that exists or does not exist.
var alreadyDone = []string{"42P07", "42710", "42P06", "42723", "42701", "42P01", "42704", "3F000", "42883", "42703"}

// maxAttempts bounds the attempts of a change. All but the first run on a cluster without faults.
const maxAttempts = 5

// apply runs a change, with the step's fault, and repeats it until it has taken effect. It returns false if the product refused it.
func (w *world) apply(ch change) bool {
	for attempt := 1; ; attempt++ {
		c := w.open()
		finish := w.disturb(c)
		_, err := c.exec(ch.sql)
		seen := err == nil && c.noteTick() == nil
		finish()
		c.close()
		if attempt == 1 && w.jobCanceled { // some statements return before their job ends, so their result says nothing
			err, w.jobCanceled = errors.New("its job was canceled"), false
		}
		switch {
		case err == nil || attempt > 1 && ch.happened == nil && is(err, alreadyDone...):
			if !seen {
				w.settle()
			}
			return true
		case is(err, ch.refusals...):
			return false
		case is(err, "OLDER_NODE") && attempt < maxAttempts:
			w.finishUpgrade()
			w.settle()
			continue
		}
		w.tolerate(err)
		w.settle()
		if ch.happened != nil && ch.happened() {
			return true
		}
		if attempt == maxAttempts {
			w.fail("availability", "%s failed %d times, last with %v", ch.sql, attempt, err)
		}
	}
}

// do applies a statement that may be repeated, and must not be refused.
func (w *world) do(format string, args ...any) { w.apply(change{sql: fmt.Sprintf(format, args...)}) }
