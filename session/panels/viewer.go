package panels

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	defaultRefresh = time.Second
	// maxPlanAge bounds how long a plan is used, because planning evaluates constants such as 'today'::date.
	maxPlanAge = time.Minute
)

// Panel is the definition of a panel. Its query has the current names of the relations.
type Panel struct {
	Name    string
	Query   string
	Options map[string]string
}

// Board is the definition of a dashboard, and what the viewer may do with it.
type Board struct {
	ID       uint64
	Name     string
	Options  map[string]string
	Panels   []Panel
	Editable bool // the viewer has UPDATE on it
	Owned    bool
}

// Viewer evaluates one dashboard for one role. It is used by one goroutine, and must be closed.
type Viewer struct {
	Hub       *Hub
	Dashboard string
	Range     Range

	// The parts of a session that nothing else uses.
	Catalog *catalogcache.Applied
	Auth    *authz.Principal
	Names   *resolve.Resolver
	Reader  *txn.Reader

	plans *plans
	feed  *feed
	last  *Frame
}

// plans is a dashboard as planned for one state of the catalog and one window.
type plans struct {
	board   *Board
	panels  []*planned
	window  Window
	refresh time.Duration
	index   uint64 // of the catalog
	at      time.Time
}

// Close releases the viewer's share of a feed.
func (v *Viewer) Close() {
	if v.feed != nil {
		v.Hub.leave(v.feed)
		v.feed = nil
	}
}

// Board returns the dashboard's definition. It requires SELECT on the dashboard.
func (v *Viewer) Board() (*Board, error) {
	c, who, on := v.Catalog.Snapshot(), v.Auth.Current(), authz.DashboardObject(v.Dashboard)
	def, err := c.Dashboard(v.Dashboard)
	if err != nil {
		return nil, err
	}
	if err := c.Policy.Granted(who, access.Select, on); err != nil {
		return nil, err
	}
	b := &Board{ID: def.Id, Name: def.Name, Options: def.Options, Editable: c.Policy.Granted(who, access.Update, on) == nil, Owned: c.Policy.Owns(who, on) == nil}
	for _, p := range def.Panels {
		b.Panels = append(b.Panels, Panel{Name: p.Name, Query: c.PanelQuery(p), Options: p.Options})
	}
	return b, nil
}

// Current returns the dashboard and its newest frame, which it evaluates if that is due. It returns the same pointers until they are outdated. An
// error concerns the whole dashboard, and a later call may succeed.
func (v *Viewer) Current(ctx context.Context) (*Board, *Frame, error) {
	v.Reader.BeginStatement(true)
	for retried := false; ; retried = true {
		if err := cmp.Or(v.Reader.Confirm(ctx), v.Catalog.Policy().Standing(v.Auth.Login), v.replan(ctx)); err != nil {
			v.Close()
			v.plans, v.last = nil, nil
			return nil, nil, err
		}
		frame, err := v.frame(ctx)
		if err != nil {
			return nil, nil, err
		}
		v.last = frame
		// A view was replaced after planning. New plans read its successor, so viewers need not see that error.
		replaced := slices.ContainsFunc(frame.Results, func(r *Result) bool { return reading.IsReplaced(r.Err) })
		if !replaced || retried || v.Catalog.Sync(ctx) != nil {
			return v.plans.board, frame, nil
		}
	}
}

// replan plans the panels again if necessary, and joins the feed of the new plans. A change of the catalog, which may revoke a privilege, takes effect
// immediately. The passing of time does only when a frame is due, or it would defeat the refresh interval.
func (v *Viewer) replan(ctx context.Context) error {
	now, old, index := time.Now(), v.plans, v.Catalog.Snapshot().State.Index
	due := v.last == nil || !now.Before(v.last.Due)
	current := old != nil && old.index == index && (!due || now.Sub(old.at) < maxPlanAge)
	if current && (!due || old.window == v.window(old.board, now)) {
		return nil
	}
	board, err := v.Board()
	if err != nil {
		return err
	}
	next := &plans{board: board, window: v.window(board, now), refresh: defaultRefresh, index: index, at: now}
	if old != nil && !due && old.board.Options["time_range"] == board.Options["time_range"] {
		next.window = old.window
	}
	if text := board.Options["refresh"]; text != "" {
		next.refresh = cmp.Or(syntax.ParseDuration(text), defaultRefresh)
	}
	h := sha256.New()
	fmt.Fprintln(h, board.ID, next.window, next.refresh)
	if v.Reader.Strict { // another viewer's frame may be older than this viewer
		fmt.Fprintf(h, "%p", v)
	}
	if current {
		next.board, next.at = old.board, old.at
	}
	for i, panel := range next.board.Panels {
		var p *planned
		if current {
			p = v.moveWindow(ctx, old.panels[i], next.window)
		} else {
			p = v.planPanel(ctx, panel, next.window)
		}
		next.panels = append(next.panels, p)
		h.Write(p.digest[:])
	}
	joined := v.Hub.join(digest(h.Sum(nil)))
	v.Close()
	v.plans, v.feed = next, joined
	return nil
}

func (v *Viewer) window(b *Board, now time.Time) Window {
	r := v.Range
	if text := b.Options["time_range"]; r == (Range{}) && text != "" {
		r.Last = syntax.ParseDuration(text)
	}
	return r.window(now)
}

// frame returns the feed's frame, and replaces it first if it is due.
func (v *Viewer) frame(ctx context.Context) (*Frame, error) {
	f := v.feed
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if f.frame != nil && time.Now().Before(f.frame.Due) {
		return f.frame, nil
	}
	if v.last != nil {
		v.Reader.Seen = max(v.Reader.Seen, v.last.Tick)
	}
	frame := v.evaluate(ctx, cmp.Or(f.frame, v.last, &Frame{}))
	if ctx.Err() != nil { // the errors of a viewer that has left must not reach the others
		return nil, ctx.Err()
	}
	f.frame = frame
	return frame, nil
}
