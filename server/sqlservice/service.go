// Package sqlservice serves the gRPC services that run in sessions: millrace.v1.Sql and millrace.v1.Queue.
package sqlservice

import (
	"context"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/activity"
	"github.com/millrace/millrace/service/subscribers"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/sql/compile"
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
	Subscribers       *subscribers.Store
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
