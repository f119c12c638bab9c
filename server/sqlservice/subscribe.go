package sqlservice

import (
	"cmp"
	"context"
	"errors"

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
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/views"
)

// Subscribe implements millracev1.SqlServer.
func (s *Service) Subscribe(req *millracev1.SubscribeRequest, stream millracev1.Sql_SubscribeServer) (err error) {
	after, out := ids.Tick(req.AfterTick), &subscribeOutput{stream: stream}
	if req.Consumer != "" {
		committed, err := s.committedTick(stream.Context(), req)
		if err != nil {
			return err
		}
		after, out.named = cmp.Or(after, committed), &checkpoints{view: req.View, consumer: req.Consumer}
	}
	out.snapshot = after == 0
	err = s.subscribe(stream.Context(), req.View, after, max(after, ids.Tick(req.SeenTick)), out)
	if req.Consumer != "" && (fault.HasReason(err, views.ReasonTickNotRetained) || fault.HasReason(err, subscribe.ReasonColumnsChanged)) {
		return fault.Wrap(fault.KindOf(err), err, "subscriber %q cannot continue; after CommitTick with the tick 0, it begins with a snapshot", req.Consumer).
			WithReason(fault.ReasonOf(err))
	}
	if errors.Is(err, activity.ErrCanceled) && stream.Context().Err() == nil {
		// Clients resume a call that ends as Canceled, because they take that for a stopping node.
		return fault.SQL(fault.Conflict, "57014", "%v", err)
	}
	return err
}

func (s *Service) subscribe(ctx context.Context, name string, after, seen ids.Tick, out *subscribeOutput) error {
	if err := s.Catalog.CheckSeenTick(seen); err != nil {
		return err
	}
	if err := s.Catalog.CatchUp(ctx, seen); err != nil {
		return err
	}
	view, err := s.Catalog.View(ctx, name)
	who, _ := s.Gate.Who(ctx)
	if err == nil && (s.Catalog.Policy().RowSecurity(who, view.Name) || s.Sessions.ReadsStrictly(who)) {
		return s.subscribeInSession(ctx, who, view.Name, after, seen, out)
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
	out.warning = func() string { return s.Catalog.Snapshot().IncompleteWarning(view.ID) }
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
func (s *Service) subscribeInSession(ctx context.Context, who access.Identity, view string, after, seen ids.Tick, out *subscribeOutput) error {
	st, err := subscribeStatement(view, after)
	if err != nil {
		return err
	}
	sess, err := session.Resume(s.Sessions, who, seen, nil)
	if err != nil {
		return err
	}
	sub, err := session.Subscribe(ctx, sess, st)
	if sess.Close(); err != nil {
		return err
	}
	out.warning = sub.Warning
	out.schema, out.shown = sub.Columns.Shown()
	return sub.Run(ctx, out)
}

// subscribeOutput sends changes as responses of Subscribe.
type subscribeOutput struct {
	stream millracev1.Sql_SubscribeServer
	schema record.Schema
	shown  []int // the positions of schema's columns in the view
	told   bool  // the schema has been sent

	snapshot bool         // the responses are parts of the snapshot
	named    *checkpoints // nil unless the subscriber has a name
	warning  func() string
}

func (o *subscribeOutput) send(resp *millracev1.SubscribeResponse, hasRows bool) error {
	if !o.told {
		resp.Schema = &millracev1.RowSchema{Columns: catalogcache.ColumnsOf(o.schema)}
		o.told = true
	}
	resp.Warning, resp.Snapshot, o.snapshot = o.warning(), o.snapshot, o.snapshot && !resp.Last
	if o.named != nil {
		o.named.add(resp, hasRows)
	}
	return o.stream.Send(resp)
}

func (o *subscribeOutput) Change(tick ids.Tick, d *record.Delta, last bool) error {
	var encoder rowEncoder
	var rows []byte
	send := func(last bool) error {
		resp := &millracev1.SubscribeResponse{Tick: uint64(tick), Last: last}
		resp.ProtoReflect().SetUnknown(rows) // which are sent as they are
		hasRows := len(rows) > 0
		rows = nil
		return o.send(resp, hasRows)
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
	return o.send(&millracev1.SubscribeResponse{Tick: uint64(tick), Last: true}, false)
}
