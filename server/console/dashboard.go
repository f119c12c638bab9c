package console

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/server/console/graph"
	"github.com/millrace/millrace/session/panels"
	"github.com/millrace/millrace/sql/syntax"
)

// Dashboards evaluates dashboards.
type Dashboards interface {
	// ViewDashboard returns a viewer with the privileges of the request's role.
	ViewDashboard(ctx context.Context, hub *panels.Hub, name string, r panels.Range) (*panels.Viewer, error)
}

// dashboardHandler shows dashboards. It owns the hub in which viewers share the evaluation of panels; the hub has its own lock.
type dashboardHandler struct {
	sql     *sqlRunner
	sheets  *sheets
	render  *renderer
	backend interface {
		identifier
		Dashboards
	}
	hub panels.Hub
}

// maxListedDashboards is the catalog's limit.
const maxListedDashboards = 1000

// dashboardEntry is a row of SHOW DASHBOARDS.
type dashboardEntry struct{ Name, Title, Owner, Panels, TimeRange string }

// dashboardList is the page with all dashboards.
type dashboardList struct {
	Dashboards []dashboardEntry
	Ran        string // the statement that led here
}

// listDashboards returns the dashboards that the role may see.
func listDashboards(ctx context.Context, sql *sqlRunner) ([]dashboardEntry, error) {
	got, err := sql.query(ctx, "SHOW DASHBOARDS", maxListedDashboards)
	if err != nil {
		return nil, err
	}
	out := make([]dashboardEntry, len(got.Rows))
	for i := range out {
		name := got.at(i, "name")
		out[i] = dashboardEntry{name, cmp.Or(got.at(i, "title"), name), got.at(i, "owner"), got.at(i, "panels"), got.at(i, "time_range")}
	}
	return out, nil
}

func (h *dashboardHandler) loadDashboards(r *http.Request) (any, error) {
	all, err := listDashboards(r.Context(), h.sql)
	return &dashboardList{Dashboards: all, Ran: h.dashboardStatement(r)}, err
}

// dashboardPage is the frame of one dashboard. The event stream supplies its panels.
type dashboardPage struct {
	*panels.Board
	Export string       // the result of SHOW CREATE DASHBOARD
	Ranges []rangeOffer // the choices of the time range
	View   string       // the URL parameters that select the time range, which forms pass on
	Full   bool         // the page hides the console's frame
	Ran    string       // the statement that led here
}

// Title returns the heading of the dashboard.
func (p *dashboardPage) Title() string { return cmp.Or(p.Options["title"], p.Name) }

// Path returns the URL path of the dashboard.
func (p *dashboardPage) Path() string { return dashboardPath(p.Name) }

func dashboardPath(name string) string { return "/dashboards/" + graph.PathOf(name) }

// openDashboard returns a dashboard's definition. The statement runs first, so that a lagging node catches up and a denial is audited.
func (h *dashboardHandler) openDashboard(ctx context.Context, name string) (*dashboardPage, error) {
	var export definitionOutput
	if err := h.sql.executeAll(ctx, "SHOW CREATE DASHBOARD "+quoteName(name), &export); err != nil {
		return nil, err
	}
	viewer, err := h.backend.ViewDashboard(ctx, &h.hub, name, panels.Range{})
	if err != nil {
		return nil, err
	}
	defer viewer.Close()
	board, err := viewer.Board()
	return &dashboardPage{Board: board, Export: export.text + ";\n"}, err
}

func (h *dashboardHandler) loadDashboard(r *http.Request) (any, error) {
	query := r.URL.Query()
	selected, err := parseTimeRange(query)
	if err != nil {
		return nil, err
	}
	p, err := h.openDashboard(r.Context(), r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	p.Ranges, p.View = rangeOffers(selected, query.Get("range"), p.Options["time_range"]), viewParameters(query).Encode()
	p.Full, p.Ran = query.Has("full"), h.dashboardStatement(r)
	return p, nil
}

// exportDashboard sends the statement that recreates a dashboard as a file.
func (h *dashboardHandler) exportDashboard(w http.ResponseWriter, r *http.Request) {
	p, err := h.openDashboard(r.Context(), graph.NameOf(r.PathValue("name")))
	if err != nil {
		h.render.fail(w, r, statusOf(err), err)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Content-Disposition", `attachment; filename="`+identifierFrom(p.Name, "dashboard")+`.sql"`)
	w.Header().Set("Cache-Control", "no-store")
	_, _ = w.Write([]byte(p.Export)) // the browser may have left
}

// viewParameters returns the URL parameters that select a time range.
func viewParameters(query url.Values) url.Values {
	out := url.Values{}
	for _, name := range []string{"range", "from", "to", "zone"} {
		if value := query.Get(name); value != "" {
			out.Set(name, value)
		}
	}
	return out
}

// parseTimeRange reads range=INTERVAL, range=all, or from and to in RFC 3339 with the zone in which they were chosen.
func parseTimeRange(query url.Values) (panels.Range, error) {
	switch text := query.Get("range"); {
	case text == "all":
		return panels.Range{Fixed: panels.AllTime}, nil
	case text != "":
		if last := syntax.ParseDuration(text); last >= time.Second {
			return panels.Range{Last: last}, nil
		}
		return panels.Range{}, fault.New(fault.Invalid, "invalid time range %q; use an interval such as 15m or 7 days, or all", text)
	case !query.Has("from") && !query.Has("to"):
		return panels.Range{}, nil
	}
	from, fromErr := time.Parse(time.RFC3339, query.Get("from"))
	to, toErr := time.Parse(time.RFC3339, query.Get("to"))
	if fromErr != nil || toErr != nil || from.UnixMicro() >= to.UnixMicro() {
		return panels.Range{}, fault.New(fault.Invalid, "invalid time range; give from and a later to, each like 2026-01-31T12:00:00Z")
	}
	zone := query.Get("zone")
	if _, offset := from.Zone(); zone == "" && offset != 0 {
		zone = strconv.FormatFloat(float64(offset)/3600, 'f', -1, 64) // in hours
	}
	_, err := zoneNamed(zone)
	return panels.Range{Fixed: panels.Window{From: from.UnixMicro(), To: to.UnixMicro()}, Zone: zone}, err
}

// rangeOffer is an option of the time range menu.
type rangeOffer struct {
	Value, Title string
	Selected     bool
}

var commonRanges = []string{"5 minutes", "15 minutes", "1 hour", "6 hours", "24 hours", "7 days", "30 days"}

// rangeOffers returns the common ranges, and those of the dashboard and the URL if they are others.
func rangeOffers(selected panels.Range, requested, saved string) []rangeOffer {
	if selected == (panels.Range{}) {
		if selected.Last = syntax.ParseDuration(saved); selected.Last == 0 {
			selected.Fixed = panels.AllTime
		}
	}
	texts := map[time.Duration]string{}
	var lengths []time.Duration
	for _, text := range slices.Concat(commonRanges, []string{saved, requested}) {
		if d := syntax.ParseDuration(text); d > 0 && texts[d] == "" {
			texts[d], lengths = text, append(lengths, d)
		}
	}
	slices.Sort(lengths)
	var out []rangeOffer
	for _, d := range lengths {
		out = append(out, rangeOffer{texts[d], "Last " + strings.TrimPrefix(texts[d], "1 "), d == selected.Last})
	}
	out = append(out, rangeOffer{"all", "All time", selected.Fixed == panels.AllTime})
	if selected.Last == 0 && selected.Fixed != panels.AllTime {
		out = append(out, rangeOffer{"", "Fixed range", true})
	}
	return out
}

// dashboardStatement returns the statement of the form that redirected to a page.
func (h *dashboardHandler) dashboardStatement(r *http.Request) string {
	who, err := roleKey(r.Context(), h.backend)
	id := r.URL.Query().Get("ran")
	if k := h.sheets.find(func(k *keptSheet) bool { return err == nil && k.id == id && k.who == who }); k != nil {
		return k.text
	}
	return ""
}
