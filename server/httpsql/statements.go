package httpsql

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

// readTimeout is how long a client may take to send a request's body.
const readTimeout = 30 * time.Second

// maxStatements bounds the statements of one request.
const maxStatements = 1000

var errMediaType = fault.New(fault.Invalid, "the request's body must be JSON; send Content-Type: application/json")

// statement is one statement with its parameters.
type statement struct {
	Query  string            `json:"query"`
	Params []json.RawMessage `json:"params"`

	spread bool // a single array may be the list of parameters
}

// request is the body of POST /sql: one statement, or a transaction.
type request struct {
	statement
	Transaction []statement `json:"transaction"`
	Numbers     string      `json:"numbers"`
	MinTick     json.Number `json:"min_tick"`
	Consistency string      `json:"consistency"`
	ReadOnly    bool        `json:"read_only"`
}

// serveStatements serves POST /sql. The result is buffered, so that an error has an error status even if rows preceded it.
func (s *Server) serveStatements(w http.ResponseWriter, r *http.Request) error {
	r, err := s.admit(w, r)
	if err != nil {
		return err
	}
	if mediaType(r) != "application/json" { // which no page can send to another site without a preflight request
		return errMediaType
	}
	sess, err := s.session(r)
	if err != nil {
		return err
	}
	defer sess.Close()
	ctx := r.Context()
	out := &response{memory: s.cfg.Memory.Begin(session.LimitMemory(ctx, s.cfg.Sessions, sess.Role()))}
	defer out.memory.End()
	req, err := s.read(w, r, out.memory)
	if err != nil {
		return err
	}
	req.spread = r.URL.Query().Get("params") == "spread"
	if out.quoted, err = parseNumbers(req.Numbers); err != nil {
		return err
	}
	if s.cfg.Scope.Serving().Err() != nil {
		return reading.Stopping()
	}
	s.cfg.Scope.Active.Add(1)
	defer s.cfg.Scope.Active.Add(-1)
	if err := s.cfg.Scope.Guarded(func() error { return s.run(ctx, sess, req, out) })(); err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	_ = write(w, append(out.buf, '\n')) // the client has gone
	return nil
}

// read reads and decodes a request's body, which it charges to memory.
func (s *Server) read(w http.ResponseWriter, r *http.Request, memory *reading.Holding) (*request, error) {
	control := http.NewResponseController(w)
	if err := control.SetReadDeadline(time.Now().Add(readTimeout)); err != nil {
		return nil, err
	}
	var body bytes.Buffer
	for {
		n, err := io.CopyN(&body, r.Body, writeBytes)
		if body.Len() > s.cfg.MaxRequestBytes {
			return nil, fault.SQL(fault.TooLarge, "54000", "the request exceeds the limit of %d bytes (--max-message)", s.cfg.MaxRequestBytes)
		}
		if err := memory.Add(n); err != nil {
			return nil, err
		}
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, fault.SQL(fault.Invalid, "08P01", "could not read the request: %v", err)
		}
	}
	if err := control.SetReadDeadline(time.Time{}); err != nil { // or it would cancel a long statement
		return nil, err
	}
	return parseRequest(body.Bytes())
}

func parseRequest(body []byte) (*request, error) {
	if !utf8.Valid(body) { // the decoder would replace the bytes silently
		return nil, fault.SQL(fault.Invalid, "22021", "the request is not valid UTF-8")
	}
	req := &request{}
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	err := decoder.Decode(req)
	switch {
	case err != nil:
	case len(bytes.TrimSpace(body[decoder.InputOffset():])) > 0:
		err = errors.New("text follows the object")
	case (req.Query == "") == (len(req.Transaction) == 0), req.Query == "" && len(req.Params) > 0:
		err = errors.New(`it must have either "query" or "transaction"`)
	case len(req.Transaction) > maxStatements:
		return nil, fault.SQL(fault.TooLarge, "54000", "a request cannot have more than %d statements", maxStatements)
	default:
		return req, nil
	}
	return nil, fault.SQL(fault.Invalid, "08P01", `invalid request: %v; send an object such as {"query": "SELECT $1::int", "params": [1]}`, err)
}

// run executes a request. Closing the session rolls back a transaction that has failed.
func (s *Server) run(ctx context.Context, sess *session.Session, req *request, out *response) error {
	if req.MinTick != "" { // a JSON number contains no SQL
		if err := command(ctx, sess, "SET min_tick = '"+req.MinTick.String()+"'"); err != nil {
			return withoutPlace(err)
		}
	}
	if err := setConsistency(ctx, sess, req.Consistency); err != nil {
		return err
	}
	if req.ReadOnly {
		if err := command(ctx, sess, "SET default_transaction_read_only = on"); err != nil {
			return err
		}
	}
	out.buf = append(out.buf, '{')
	var err error
	if req.Query != "" {
		err = s.execute(ctx, sess, req.statement, false, out)
	} else {
		err = s.transaction(ctx, sess, req.Transaction, out)
	}
	if err == nil {
		err = sess.Settle(ctx)
	}
	out.buf = fmt.Appendf(out.buf, `,"tick":%d}`, sess.Seen())
	return err
}

// setConsistency applies a request's consistency. If that is empty, the role's setting applies.
func setConsistency(ctx context.Context, sess *session.Session, level string) error {
	switch level {
	case "":
		return nil
	case "session", "strict":
		return command(ctx, sess, "SET consistency = '"+level+"'")
	}
	return result.BadSetting("consistency", level, "'session' or 'strict'")
}

func (s *Server) transaction(ctx context.Context, sess *session.Session, all []statement, out *response) error {
	if err := command(ctx, sess, "BEGIN"); err != nil {
		return err
	}
	out.buf = append(out.buf, `"results":[`...)
	for i, st := range all {
		if i > 0 {
			out.buf = append(out.buf, ',')
		}
		out.buf = append(out.buf, '{')
		if err := s.execute(ctx, sess, st, true, out); err != nil {
			return fmt.Errorf("statement %d: %w", i+1, err)
		}
		out.buf = append(out.buf, '}')
	}
	out.buf = append(out.buf, ']')
	return command(ctx, sess, "COMMIT")
}

// command runs one of the server's own statements.
func command(ctx context.Context, sess *session.Session, text string) error {
	parsed, err := sess.Parse(text, false, nil)
	if err == nil {
		_, err = sess.Execute(ctx, parsed[0], result.Discard)
	}
	return err
}

// execute runs one statement and appends the fields of its result.
func (s *Server) execute(ctx context.Context, sess *session.Session, st statement, inTransaction bool, out *response) error {
	if len(st.Query) > s.cfg.MaxStatementBytes {
		return fault.SQL(fault.TooLarge, "54000", "the statement has %d bytes, but the limit is %d (--max-statement)", len(st.Query), s.cfg.MaxStatementBytes)
	}
	parsed, err := sess.Parse(st.Query, false, nil)
	if err != nil {
		return err
	}
	if len(parsed) != 1 {
		return fault.SQL(fault.Invalid, "42601", `"query" has %d statements instead of one; send several in "transaction"`, len(parsed))
	}
	if err := checkStatement(parsed[0], inTransaction); err != nil {
		return err
	}
	out.notices = nil
	bound, err := bind(ctx, sess, parsed[0], st, out)
	if err != nil {
		return err
	}
	_, reads := bound.(*syntax.Select)
	_, traces := bound.(*syntax.Trace)
	out.begin(reads || traces || inTransaction)
	tag, err := sess.Execute(ctx, bound, out)
	if err == nil {
		out.end(tag)
	}
	return err
}

// checkStatement rejects statements that need a lasting connection, and those that could commit a part of a transaction.
func checkStatement(st syntax.Statement, inTransaction bool) error {
	switch st.(type) {
	case *syntax.Subscribe:
		return fault.SQL(fault.Unsupported, "0A000", "SUBSCRIBE is not supported in POST /sql; use GET /subscribe/NAME")
	case *syntax.Listen, *syntax.Unlisten:
		return fault.SQL(fault.Unsupported, "0A000", "LISTEN and UNLISTEN require a PostgreSQL connection")
	case *syntax.Transaction:
		return fault.SQL(fault.Unsupported, "0A000", `transaction control statements are not supported in POST /sql; send the transaction's statements in "transaction"`)
	case *syntax.Select, *syntax.Insert, *syntax.Update, *syntax.Delete, *syntax.Merge, *syntax.WithChanges, *syntax.Set, *syntax.SetConstraints,
		*syntax.Show, *syntax.Notify, *syntax.LockTable, *syntax.ReportJobs, *syntax.Trace:
	default:
		if inTransaction {
			return fault.SQL(fault.Unsupported, "0A000", `"transaction" can only query and change rows; send this statement in a request of its own`)
		}
	}
	return nil
}

// bind converts JSON values to the types of a statement's parameters.
func bind(ctx context.Context, sess *session.Session, st syntax.Statement, given statement, out *response) (syntax.Statement, error) {
	params := given.Params
	if len(params) == 0 {
		return st, nil
	}
	d, err := sess.Describe(ctx, st, nil)
	if err != nil {
		return nil, err
	}
	if given.spread {
		params = spread(params, d.Params)
	}
	if len(d.Params) != len(params) {
		return nil, fault.SQL(fault.Invalid, "08P01", "the request supplies %d parameters, but the statement requires %d", len(params), len(d.Params))
	}
	values := make([]record.Value, len(params))
	for i, raw := range params {
		if values[i], err = parameter(raw, d.Params[i], sess.Locale()); err != nil {
			return nil, fmt.Errorf("parameter $%d: %w", i+1, err)
		}
		if _, receipts := st.(*syntax.ReportJobs); !receipts && (raw[0] == '[' || raw[0] == '{') && d.Params[i].Type == record.Text {
			_ = out.Notice("01000", fmt.Sprintf("parameter $%d is an array or object, but is used as text; use = ANY($%[1]d) for a list, or $%[1]d::jsonb", i+1)) // it cannot fail
		}
	}
	return compile.WithValues(st, values), nil
}

// response collects the JSON of a request's results. It implements result.Output.
type response struct {
	buf    []byte
	quoted bool
	memory *reading.Holding

	// Of the current statement:
	start   int  // in buf
	mayFail bool // an error leaves no change behind
	rows    rowEncoder
	count   int
	notices []errorBody
}

func (o *response) begin(mayFail bool) {
	o.start, o.mayFail = len(o.buf), mayFail
	_ = o.Schema(nil) // it cannot fail
}

// Schema implements result.Output.
func (o *response) Schema(columns record.Schema) error {
	o.rows, o.count = newRowEncoder(columns, o.quoted), 0
	o.buf = append(o.rows.appendColumns(append(o.buf[:o.start], `"columns":`...)), `,"rows":[`...)
	return nil
}

// Rows implements result.Output. The rows that a committed change returns are never refused, because an error would suggest that it had failed.
// The statement has already held them within its own limit.
func (o *response) Rows(d *record.Delta) error {
	for i := range d.N {
		for range d.Weight(i) {
			before := len(o.buf)
			if o.count++; o.count > 1 {
				o.buf = append(o.buf, ',')
			}
			o.buf = o.rows.append(o.buf, d, i)
			if err := o.memory.Add(int64(len(o.buf) - before)); err != nil && o.mayFail {
				return err
			}
		}
	}
	return nil
}

// Progress implements result.Output.
func (o *response) Progress(ids.Tick) error { return nil }

// Notice implements result.Output.
func (o *response) Notice(sqlState, message string) error {
	o.notices = append(o.notices, errorBody{Code: sqlState, Message: message})
	return nil
}

func (o *response) end(tag string) {
	o.buf = appendString(append(o.buf, `],"tag":`...), tag)
	if len(o.notices) > 0 {
		text, _ := json.Marshal(o.notices) // strings cannot fail
		o.buf = append(append(o.buf, `,"notices":`...), text...)
	}
}
