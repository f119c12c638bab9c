// Package sqlservice serves millrace.v1.Sql, the gRPC service for statements and subscriptions.
package sqlservice

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/activity"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// responseRows bounds the rows of one response.
const responseRows = 2048

// answerBytes is the approximate limit of one response, in bytes.
const answerBytes = 1 << 20

// Gate authenticates and authorizes the client of a call.
type Gate interface {
	Who(context.Context) (access.Identity, error)
	Allow(context.Context, access.Privilege, access.Object) error
	Relation(name string) access.Object
}

// Service implements millracev1.SqlServer.
type Service struct {
	millracev1.UnimplementedSqlServer
	Sessions          *session.Server
	Catalog           *catalogcache.Applied
	Follower          *subscribe.Follower
	Gate              Gate
	Activity          *activity.Tracker
	MaxStatementBytes int
}

// Execute implements millracev1.SqlServer.
func (s *Service) Execute(req *millracev1.ExecuteRequest, stream millracev1.Sql_ExecuteServer) error {
	who, err := s.Gate.Who(stream.Context())
	if err != nil {
		return err
	}
	sess, err := session.Resume(s.Sessions, who, ids.Tick(req.SeenTick), req.Settings)
	if err != nil {
		return err
	}
	defer sess.Abandon()
	if len(req.Sql) > s.MaxStatementBytes {
		return fault.SQL(fault.TooLarge, "54000", "the SQL text has %d bytes, but the limit is %d (--max-statement)", len(req.Sql), s.MaxStatementBytes)
	}
	statements, err := sess.ParseRequest(req.Sql)
	if err != nil {
		return err
	}
	values, err := parameters(req.Parameters)
	if err != nil {
		return err
	}
	for i, st := range statements {
		if len(values) > 0 {
			st = compile.WithValues(st, values)
		}
		out := &executeOutput{stream: stream, statement: uint32(i)}
		tag, err := sess.Do(stream.Context(), st, out)
		if err != nil {
			return err
		}
		err = stream.Send(&millracev1.ExecuteResponse{Statement: uint32(i), Kind: &millracev1.ExecuteResponse_Complete{
			Complete: &millracev1.Complete{Tag: tag, Tick: uint64(sess.Seen()), Settings: sess.TakeChanged(), Notices: out.notices},
		}})
		if err != nil {
			return err
		}
	}
	if sess.Status() != 'I' {
		return fault.SQL(fault.Invalid, "25000", "the transaction was rolled back because the request ended before COMMIT; "+
			"send BEGIN through COMMIT in one request, or use the PostgreSQL protocol")
	}
	return nil
}

// executeOutput sends a statement's rows as responses of Execute.
type executeOutput struct {
	stream    millracev1.Sql_ExecuteServer
	statement uint32
	count     int64
	notices   []string
}

func (o *executeOutput) Schema(s record.Schema) error {
	return o.stream.Send(&millracev1.ExecuteResponse{Statement: o.statement, Kind: &millracev1.ExecuteResponse_Schema{
		Schema: &millracev1.RowSchema{Columns: catalogcache.ColumnsOf(s)},
	}})
}

func (o *executeOutput) Rows(d *record.Delta) error {
	out := &millracev1.Rows{}
	size := 0
	flush := func() error {
		if len(out.Rows) == 0 {
			return nil
		}
		err := o.stream.Send(&millracev1.ExecuteResponse{Statement: o.statement, Kind: &millracev1.ExecuteResponse_Rows{Rows: out}})
		out, size = &millracev1.Rows{}, 0
		return err
	}
	for i := range d.N {
		row := rowOf(d, i)
		for range d.Weight(i) {
			out.Rows = append(out.Rows, row)
			o.count++
			if size += rowBytes(row); len(out.Rows) >= responseRows || size >= answerBytes {
				if err := flush(); err != nil {
					return err
				}
			}
		}
	}
	return flush()
}

func (o *executeOutput) Progress(tick ids.Tick) error {
	return o.stream.Send(&millracev1.ExecuteResponse{Statement: o.statement, Kind: &millracev1.ExecuteResponse_Progress{Progress: uint64(tick)}})
}

// Notice keeps only warnings (class 01). The command prints them to stderr, where scripts would mistake an informational notice for a failure.
func (o *executeOutput) Notice(sqlState, message string) error {
	if strings.HasPrefix(sqlState, "01") {
		o.notices = append(o.notices, message)
	}
	return nil
}

func rowOf(d *record.Delta, i int) *millracev1.Row {
	row := &millracev1.Row{Values: make([]*millracev1.Value, len(d.Cols))}
	for c := range d.Cols {
		row.Values[c] = record.ToProto(&d.Cols[c], i)
	}
	return row
}

func rowBytes(row *millracev1.Row) int {
	n := 0
	for _, v := range row.Values {
		n += 10 + len(v.GetText()) + len(v.GetBytea())
	}
	return n
}

// Subscribe implements millracev1.SqlServer.
func (s *Service) Subscribe(req *millracev1.SubscribeRequest, stream millracev1.Sql_SubscribeServer) error {
	err := s.subscribe(req, stream)
	if errors.Is(err, activity.ErrCanceled) && stream.Context().Err() == nil {
		// Clients resume a call that ends as Canceled, because they take that for a stopping node.
		return fault.SQL(fault.Conflict, "57014", "%v", err)
	}
	return err
}

func (s *Service) subscribe(req *millracev1.SubscribeRequest, stream millracev1.Sql_SubscribeServer) error {
	ctx := stream.Context()
	after, seen := ids.Tick(req.AfterTick), ids.Tick(max(req.AfterTick, req.SeenTick))
	if err := s.Catalog.CheckSeenTick(seen); err != nil {
		return err
	}
	if err := s.Catalog.CatchUp(ctx, seen); err != nil {
		return err
	}
	view, err := s.Catalog.View(ctx, req.View)
	who, _ := s.Gate.Who(ctx)
	if err == nil && (s.Catalog.Policy().RowSecurity(who, view.Name) || s.Sessions.ReadsStrictly(who)) {
		return s.subscribeInSession(who, view.Name, after, seen, stream)
	}
	if err == nil {
		err = s.Gate.Allow(ctx, access.Select, s.Gate.Relation(view.Name))
	}
	if err != nil {
		return err
	}
	if err := s.Catalog.CheckNotLost(after); err != nil {
		return err
	}
	named, err := subscribe.CheckResume(s.Catalog.Snapshot(), view.Name, after)
	if err != nil {
		return err
	}
	out := &subscribeOutput{stream: stream, warning: func() string { return s.Catalog.Snapshot().IncompleteWarning(view.ID) }}
	out.schema, out.shown = view.Columns.Shown()
	st, err := subscribeStatement(view.Name, after)
	if err != nil {
		return err
	}
	who.Name = cmp.Or(who.Name, authz.Anonymous) // as in a session, if authentication is off
	running, err := s.Activity.Begin(ctx, activity.Client{Who: who, Protocol: session.ProtocolGRPC}, st, false)
	if err != nil {
		return err
	}
	defer running.End()
	return running.Explain(s.Follower.Subscribe(running, view, after, 0, max(seen, named, s.Catalog.CreatedTick(view)), out))
}

// subscribeStatement returns the statement that is equivalent to a call of Subscribe.
func subscribeStatement(view string, after ids.Tick) (*syntax.Subscribe, error) {
	parsed, err := parser.Parse("SUBSCRIBE TO " + syntax.NameText(view))
	if err != nil {
		return nil, err
	}
	st := parsed[0].(*syntax.Subscribe)
	st.AfterTick = uint64(after)
	return st, nil
}

// subscribeInSession is Subscribe for a client to which row-level security applies, or whose role reads strictly.
func (s *Service) subscribeInSession(who access.Identity, view string, after, seen ids.Tick, stream millracev1.Sql_SubscribeServer) error {
	st, err := subscribeStatement(view, after)
	if err != nil {
		return err
	}
	sess, err := session.Resume(s.Sessions, who, seen, nil)
	if err != nil {
		return err
	}
	sub, err := session.Subscribe(stream.Context(), sess, st)
	if sess.Close(); err != nil {
		return err
	}
	out := &subscribeOutput{stream: stream, warning: sub.Warning}
	out.schema, out.shown = sub.Columns.Shown()
	return sub.Run(stream.Context(), out)
}

// subscribeOutput sends changes as responses of Subscribe.
type subscribeOutput struct {
	stream millracev1.Sql_SubscribeServer
	schema record.Schema
	shown  []int // the positions of schema's columns in the view
	told   bool  // the schema has been sent

	warning func() string
}

func (o *subscribeOutput) send(resp *millracev1.SubscribeResponse) error {
	if !o.told {
		resp.Schema = &millracev1.RowSchema{Columns: catalogcache.ColumnsOf(o.schema)}
		o.told = true
	}
	resp.Warning = o.warning()
	return o.stream.Send(resp)
}

func (o *subscribeOutput) Change(tick ids.Tick, d *record.Delta, last bool) error {
	var encoder rowEncoder
	var rows []byte
	send := func(last bool) error {
		resp := &millracev1.SubscribeResponse{Tick: uint64(tick), Last: last}
		resp.ProtoReflect().SetUnknown(rows) // which are sent as they are
		rows = nil
		return o.send(resp)
	}
	if d != nil {
		cols := d.Only(o.shown).Cols
		for i := range d.N {
			if rows = encoder.append(rows, cols, i, d.Weight(i)); len(rows) >= answerBytes || (i+1)%responseRows == 0 {
				if err := send(false); err != nil {
					return err
				}
			}
		}
	}
	if len(rows) == 0 && !last {
		return nil
	}
	return send(last)
}

func (o *subscribeOutput) Progress(tick ids.Tick) error {
	return o.send(&millracev1.SubscribeResponse{Tick: uint64(tick), Last: true})
}
