package session

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/fanout"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/activity"
	"github.com/millrace/millrace/service/auth"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

// Subscription is a planned SUBSCRIBE. It does not refer to its session, which may meanwhile run other statements or be closed.
type Subscription struct {
	Columns record.Schema // of the rows, without _tick and _weight

	srv      *Server
	auth     authz.Principal
	whole    *sql.Object   // a materialized view or table that is read without a query
	query    *fanout.Query // nil if whole is set
	start    fanout.Start
	snapshot bool
	assumed  resolve.Assumptions
	path     []string // search_path, for the names in assumed
	names    []string // for each of uses, the name whose meaning must not change, or ""

	statement *syntax.Subscribe // for SHOW STATEMENTS
	client    activity.Client

	mu      sync.Mutex
	uses    []resolve.Use          // follows renames and replacements
	checked *catalogcache.Snapshot // the last one that allowed the uses
}

// Subscribe authorizes and plans a subscription for a protocol that has a format of its own for changes.
func Subscribe(ctx context.Context, s *Session, st *syntax.Subscribe) (*Subscription, error) {
	s.beginStatement(st)
	err := cmp.Or(s.reader.Confirm(ctx), s.catalog.AwaitCurrent(ctx), s.catalog.CatchUp(ctx, ids.Tick(st.AfterTick)), s.awaitErasures(ctx, st))
	if err == nil {
		err = s.auth.Authorize(ctx, st)
	}
	var sub *Subscription
	if err == nil {
		sub, err = planSubscription(ctx, s, st)
	}
	if err == nil {
		sub.statement, sub.client = st, s.client()
	}
	s.refused(st, err)
	return sub, err
}

// Run sends the snapshot and the changes until ctx ends or an error occurs. It may be called once.
func (sub *Subscription) Run(ctx context.Context, to fanout.Subscriber) error {
	running, err := sub.srv.cfg.Activity.Begin(ctx, sub.client, sub.statement, false)
	if err != nil {
		return err
	}
	defer running.End()
	err = running.Explain(sub.run(running, to))
	sub.srv.cfg.Auditor.Refused(sub.auth.Current(), "SUBSCRIBE", "", err)
	return err
}

// Warning returns what the client must be told while its rows may be incomplete, and otherwise "".
func (sub *Subscription) Warning() (text string) {
	if c := sub.srv.catalog.Snapshot(); len(c.Incomplete) > 0 {
		sub.mu.Lock()
		defer sub.mu.Unlock()
		for _, use := range sub.uses {
			text = cmp.Or(text, c.IncompleteWarning(use.Object.ID))
		}
	}
	return text
}

func planSubscription(ctx context.Context, s *Session, st *syntax.Subscribe) (*Subscription, error) {
	var assumed resolve.Assumptions
	var planning sql.Catalog
	planned, uses, err := resolve.PlanUses(ctx, s.names, func(c sql.Catalog) (*compile.Subscription, error) {
		planning = c
		return compile.PlanSubscribe(st, assumed.Record(c))
	})
	if err != nil {
		return nil, err
	}
	if err := s.catalog.CheckSeenTick(ids.Tick(max(st.AfterTick, st.AsOf))); err != nil {
		return nil, err
	}
	sub := &Subscription{
		srv: s.srv, auth: *s.auth, whole: planned.Whole, uses: uses, snapshot: !st.NoSnapshot, assumed: assumed, path: s.names.Path,
		start: fanout.Start{After: ids.Tick(st.AfterTick), AsOf: ids.Tick(st.AsOf), MinTick: max(s.reader.Seen, s.reader.MinTick, s.reader.StrictTick())},
	}
	for _, use := range uses {
		name := "" // a stored text refers to a relation by its ID
		if use.Through == nil || use.Object.Kind == syntax.ObjectPlainView {
			name = use.Object.Name
		}
		sub.names = append(sub.names, name)
	}
	if sub.whole != nil {
		sub.Columns, _ = sub.whole.Columns.Shown()
		return sub, nil
	}
	if sub.Columns = planned.Snapshot.Output; sub.snapshot {
		sub.start.Snapshot = planned.Snapshot
	}
	if sub.query, err = fanout.Compile(s.catalog.Snapshot(), planned.Changes); err != nil && slices.ContainsFunc(uses, filtersRows) {
		sub.query, err = s.compileGuarded(st, planning, planned, uses)
	}
	if err != nil {
		return nil, err
	}
	return sub, nil
}

func (sub *Subscription) run(ctx context.Context, to fanout.Subscriber) error {
	ctx = LimitMemory(ctx, sub.srv, sub.auth.Login)
	start := sub.start
	if err := sub.srv.catalog.CheckNotLost(start.After, start.AsOf); err != nil {
		return err
	}
	for _, name := range sub.names {
		named, err := subscribe.CheckResume(sub.srv.catalog.Snapshot(), name, start.After)
		if err != nil {
			return err
		}
		start.MinTick = max(start.MinTick, named)
	}
	sub.start.Snapshot = nil // a subscription outlives the need for this plan
	if sub.query != nil {
		return sub.srv.cfg.Fanout.Subscribe(ctx, sub.query, start, sub.allowed, to)
	}
	switch {
	case start.After > 0:
	case start.AsOf > 0 && sub.snapshot:
		start.MinTick = start.AsOf
	case start.AsOf > 0:
		start.After, start.AsOf = start.AsOf, 0
	case sub.snapshot:
		start.MinTick = max(start.MinTick, sub.srv.catalog.CreatedTick(sub.whole))
	default:
		l, err := sub.srv.cfg.Fanout.Newest(ctx, sub.whole, start.MinTick)
		if err != nil {
			return err
		}
		start.After = l.Tick
	}
	_, shown := sub.whole.Columns.Shown()
	return sub.whileAllowed(ctx, func(ctx context.Context) error {
		return sub.srv.cfg.Follower.Subscribe(ctx, sub.whole, start.After, start.AsOf, start.MinTick, shownColumns{to, shown, sub.allowed})
	})
}

// allowed returns an error if the client may no longer receive the subscription's rows, or if a plain view that defines them has changed.
func (sub *Subscription) allowed() error {
	c := sub.srv.catalog.Snapshot()
	if err := c.Policy.Standing(sub.auth.Login); err != nil {
		return err
	}
	sub.mu.Lock()
	defer sub.mu.Unlock()
	if sub.checked == c {
		return nil
	}
	for i, use := range sub.uses {
		was, now := use.Object, currentObject(c, use.Object)
		switch {
		case now == nil && sub.whole != nil: // the reader reports the drop after the last changes
			continue
		case now == nil:
			return fault.SQL(fault.NotFound, "42P01", "%s %q was dropped", was.Kind, was.Name)
		case was.Kind == syntax.ObjectPlainView && now.Text != was.Text:
			return fault.SQL(fault.Conflict, "0A000", "view %q was replaced; subscribe again", was.Name).WithReason(subscribe.ReasonColumnsChanged)
		}
		if use.Through == nil && sub.whole == nil { // the follower of a whole relation checks this itself
			if err := subscribe.CheckNameNotTaken(c, sub.names[i], now.ID); err != nil {
				return err
			}
		}
		if sub.uses[i].Object = now; use.Through != nil && use.Through.Kind != syntax.ObjectFunction {
			sub.uses[i].Through = cmp.Or(currentObject(c, use.Through), use.Through)
		}
		if err := sub.reauthorize(c, &sub.uses[i]); err != nil {
			return err
		}
	}
	if err := sub.checkAssumptions(c); err != nil {
		return err
	}
	sub.checked = c
	return nil
}

// reauthorize returns an error unless the role may still read the rows and columns of a relation that the subscription was planned with.
func (sub *Subscription) reauthorize(c *catalogcache.Snapshot, use *resolve.Use) (err error) {
	var now *sql.Restriction
	if sub.auth.Allow(use.Object, access.Select, use.Through) != nil {
		if now, err = sub.auth.Restrict(c, use.Object, access.Select, use.Through); err != nil {
			return err
		}
	}
	if !now.Continues(use.Limits, use.Object) {
		return fault.New(fault.Denied, "the policies or column privileges of %q have changed; subscribe again", use.Object.Name).WithReason(access.ReasonRowSecurity)
	}
	use.Limits = now // the old one refers to an old catalog
	return nil
}

// currentObject finds a relation of an earlier catalog, which may since have been renamed or replaced. It returns nil if the relation was dropped.
func currentObject(c *catalogcache.Snapshot, was *sql.Object) *sql.Object {
	named := c.ByName[was.Name]
	if named != nil && named.ID == was.ID {
		return named
	}
	switch was.Kind {
	case syntax.ObjectStream:
		return c.ByName[c.Streams[ids.StreamID(was.ID)].GetStream().GetName()]
	case syntax.ObjectPlainView:
		for _, v := range c.State.PlainViews {
			if v.Id == was.ID {
				return c.ByName[v.Name]
			}
		}
		return nil
	}
	if o := c.Objects[ids.StreamID(c.Newest(was.ID))]; o != nil {
		return o
	}
	return named // a replaced view has left the catalog, and its reader continues with the view of that name
}

// whileAllowed cancels run when the subscription is no longer allowed. It checks after each catalog change, and periodically for expired tokens.
func (sub *Subscription) whileAllowed(ctx context.Context, run func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	sub.srv.cfg.Lifetime.Go(func() {
		expiry := time.NewTicker(auth.ExpiryCheck)
		defer expiry.Stop()
		for {
			changed := sub.srv.catalog.NextState()
			if err := sub.allowed(); err != nil {
				cancel(err)
				return
			}
			select {
			case <-changed:
			case <-expiry.C:
			case <-ctx.Done():
				return
			}
		}
	})
	err := run(ctx)
	if why := context.Cause(ctx); err != nil && (fault.KindOf(why) == fault.Denied || fault.KindOf(why) == fault.Unauthenticated) {
		return why
	}
	return err
}

// subscribe runs SUBSCRIBE until the client disconnects.
func (s *Session) subscribe(ctx context.Context, st *syntax.Subscribe, out result.Output) (string, error) {
	run, err := s.openSubscription(ctx, st)
	if err != nil {
		return "", err
	}
	return run(ctx, out)
}

// openSubscription authorizes a subscription. The result delivers its changes as rows.
func (s *Session) openSubscription(ctx context.Context, st *syntax.Subscribe) (Run, error) {
	sub, err := planSubscription(ctx, s, st)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, out result.Output) (string, error) {
		if err := out.Schema(changeFields(sub.Columns)); err != nil {
			return "", err
		}
		planned, warning := slices.Clone(sub.uses), txn.IncompleteWarning{}
		for _, use := range planned {
			if err := warning.CheckRelation(s.catalog.Snapshot(), use.Object.ID, out); err != nil {
				return "", err
			}
		}
		return "SUBSCRIBE", s.explainWiderType(ctx, planned, sub.run(ctx, &rowSubscriber{out, sub.Columns, st.Progress}))
	}, nil
}

// explainWiderType reports a changed column, if that is why a subscription could not send a value in the type that its client was given.
func (s *Session) explainWiderType(ctx context.Context, planned []resolve.Use, err error) error {
	// The value may have arrived before the catalog that allows it.
	if f, ok := errors.AsType[*fault.Error](err); !ok || f.GetSQLState() != "22003" || s.catalog.Sync(ctx) != nil {
		return err
	}
	for _, use := range planned {
		now := currentObject(s.catalog.Snapshot(), use.Object)
		if now == nil {
			continue
		}
		for _, was := range use.Object.Columns {
			if at := now.Columns.Index(was.Name); at >= 0 && now.Columns[at].TypeName() != was.TypeName() {
				return fault.SQL(fault.Conflict, "0A000", "the type of column %q of %q has changed; subscribe again, with AFTER TICK to continue", was.Name, now.Name).
					WithReason(subscribe.ReasonColumnsChanged)
			}
		}
	}
	return err
}

// changeFields returns the columns of SUBSCRIBE.
func changeFields(columns record.Schema) record.Schema {
	return slices.Concat(record.Schema{result.BigInt("_tick"), result.BigInt("_weight")}, columns)
}

// shownColumns omits a view's internal columns from its changes. It authorizes each change, because whileAllowed runs concurrently, and may
// cancel the subscription only after rows that were written behind a REVOKE have arrived.
type shownColumns struct {
	fanout.Subscriber
	shown   []int
	allowed func() error
}

func (s shownColumns) Change(tick ids.Tick, d *record.Delta, last bool) error {
	if d != nil {
		if err := s.allowed(); err != nil {
			return err
		}
		d = d.Only(s.shown)
	}
	return s.Subscriber.Change(tick, d, last)
}

// rowSubscriber writes changes as rows with _tick and _weight in front.
type rowSubscriber struct {
	out      result.Output
	columns  record.Schema
	progress bool // end each tick with a row of weight 0
}

func (r *rowSubscriber) Change(tick ids.Tick, d *record.Delta, last bool) error {
	if d != nil && d.N > 0 {
		if err := r.write(tick, d); err != nil {
			return err
		}
	}
	if !last || !r.progress {
		return nil
	}
	end := record.NewDelta(r.columns, 1)
	end.N, end.Weights = 1, []int64{0}
	for i := range end.Cols {
		end.Cols[i].AppendNull()
	}
	return r.write(tick, end)
}

func (r *rowSubscriber) write(tick ids.Tick, d *record.Delta) error {
	ticks, weights := record.NewColumn(record.BigInt, d.N), record.NewColumn(record.BigInt, d.N)
	for i := range d.N {
		ticks.AppendInt(int64(tick))
		weights.AppendInt(d.Weight(i))
	}
	return r.out.Rows(&record.Delta{N: d.N, Cols: append([]record.Column{ticks, weights}, d.Cols...)})
}

func (r *rowSubscriber) Progress(tick ids.Tick) error { return r.out.Progress(tick) }
