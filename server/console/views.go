package console

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// Viewer tells of views, and of what queries read.
type Viewer interface {
	// View is all that nodes know of a view or alert; of a plain one that is Statement and Columns. NotFound when there is none of the name.
	View(ctx context.Context, name string) (*ViewDetail, error)
	// Reads describes a query as the client's role would run it. Errors are those of the query.
	Reads(ctx context.Context, st *syntax.Select) (QueryReads, error)
	// ViewByID and RelationByName return a definition, or nil. They check no privilege, and are for objects that a statement has just read.
	ViewByID(id uint64) *sql.Object
	RelationByName(name string) *sql.Object
}

// QueryReads is what a query depends on, and whether reading is all that it does.
type QueryReads struct {
	Views []string // and tables
	Moves bool     // its result can change without a change of Views
	Acts  bool     // it calls a function with an effect, such as nextval or pg_terminate_backend
}

// viewHandler serves the list of views and the page of one view. It owns the samples and newest rows of recently opened views; see watched
// for their locks.
type viewHandler struct {
	sql     *sqlRunner
	status  *clusterStatus
	history *metricHistory
	backend interface {
		View(ctx context.Context, name string) (*ViewDetail, error)
	}
	watched watched
}

// View is a view, or an alert, which is a materialized one.
type View struct {
	Name, State  string // as SHOW VIEWS has them, and incomplete: no node answers for some of its partitions
	Alert        bool
	Lag          time.Duration
	LagKnown     bool // else a partition hasn't begun
	Rows         uint64
	Emitted      uint64 // the row changes that it has produced; restarts when a partition moves
	Errors, Late uint64
	StateBytes   uint64
	Progress     float64 // share of the history that is read, 0 to 1
	WaitsFor     string  // why it is behind; empty: it isn't, or nobody knows
	LastError    string
}

// ViewDetail is what the page of one view shows.
type ViewDetail struct {
	View
	Schema       string // empty for public
	Statement    string
	Columns      record.Schema
	Key          []int
	Plan         *plan.Plan
	Stages       []*internalv1.StageStats // by number; fewer than the plan has while nodes don't answer
	Holds        int                      // the stage that holds the others up; -1: none
	Tick, Newest ids.Tick                 // of the view, and of the cluster
	Readers      []string                 // views over it
	Verified     time.Time                // zero: never
	Verification string                   // as in SHOW VIEWS
	Differs      bool                     // from its query, or between its replicas
}

// Plain tells whether the view is only a name for a query, which keeps nothing.
func (v View) Plain() bool { return v.State == "plain" }

// Behind is the view's lag as text.
func (v View) Behind() string {
	if !v.LagKnown {
		return "-"
	}
	return span(v.Lag)
}

// Mark is the mark of the view's state.
func (v View) Mark() string {
	switch {
	case v.State == "failed":
		return "critical"
	case v.State == "live" && v.Lag < behindAfter:
		return "ok"
	case v.State == "live", v.State == "held", v.State == "paused", v.State == "incomplete":
		return "warning"
	}
	return "waiting"
}

// behindAfter is the lag from which on a live view is marked: the node says then what it waits for.
const behindAfter = time.Second

// viewsPage is how many views a page of the list has.
const viewsPage = 100

// viewList is the page of all views.
type viewList struct {
	Query, Sort string
	Views       []View
	All, Found  int
	Page, Pages int // from 1
	Missing     int
}

// Previous and Next are the pages beside this one; 0: there is none.
func (l *viewList) Previous() int { return l.Page - 1 }

// Next is the page behind this one; 0: there is none.
func (l *viewList) Next() int {
	if l.Page == l.Pages {
		return 0
	}
	return l.Page + 1
}

func (h *viewHandler) loadViews(r *http.Request) (any, error) {
	f, err := h.status.figures(r.Context())
	if err != nil {
		return nil, err
	}
	l := &viewList{Query: r.URL.Query().Get("q"), Sort: r.URL.Query().Get("sort"), All: len(f.Views), Missing: f.Missing}
	for _, v := range f.Views {
		if matches(v.Name, l.Query) {
			l.Views = append(l.Views, v)
		}
	}
	by := map[string]func(a, b View) int{
		"lag":    func(a, b View) int { return cmp.Compare(lagOf(b), lagOf(a)) },
		"rows":   func(a, b View) int { return cmp.Compare(b.Rows, a.Rows) },
		"size":   func(a, b View) int { return cmp.Compare(b.StateBytes, a.StateBytes) },
		"errors": func(a, b View) int { return cmp.Compare(b.Errors, a.Errors) },
	}
	if order := by[l.Sort]; order != nil {
		slices.SortStableFunc(l.Views, order)
	} else {
		l.Sort = ""
	}
	l.Found = len(l.Views)
	l.Pages = max(1, (l.Found+viewsPage-1)/viewsPage)
	l.Page, _ = strconv.Atoi(r.URL.Query().Get("page"))
	l.Page = min(max(1, l.Page), l.Pages)
	l.Views = l.Views[(l.Page-1)*viewsPage : min(l.Found, l.Page*viewsPage)]
	return l, nil
}

// lagOf puts views of which nobody knows how far they are before all others, and those that can't be behind last.
func lagOf(v View) time.Duration {
	switch {
	case v.Plain():
		return -1
	case !v.LagKnown:
		return 1<<63 - 1
	}
	return v.Lag
}
