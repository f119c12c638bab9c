package console

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"html/template"
	"net/http"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/server/console/graph"
	"github.com/millrace/millrace/server/console/upload"
)

// page is a screen of the console.
type page struct {
	path     string // as http.ServeMux has it, without the method
	section  string // whose entry of the navigation is marked
	template string // templates/NAME.html, which defines "title", "content" and the parts
	// load makes what the templates show. It reads the state from the URL alone, and changes nothing.
	load func(*Server, *http.Request) (any, error)
	// parts are the templates that are sent again when their text has changed; content has each as {{part "NAME" .}}.
	parts []string
	every time.Duration // how often that is looked at; 0: refresh
	// stream, if any, sends the page's events instead, until it returns.
	stream func(*Server, *http.Request, *page, *events) error
	// editor is set for a page with the SQL editor, whose script adds a style sheet.
	editor bool
}

// action is what a form does. It returns the page to show then.
type action struct {
	path string
	do   func(*Server, *http.Request) (to string, err error)
}

// pages is filled by the files of the screens, a line each.
var pages = []page{
	{path: "/{$}", section: "start", template: "start", load: (*Server).loadStart, parts: []string{"state", "busy"}},
	{path: "/dashboards", section: "dashboards", template: "dashboards", load: (*Server).loadDashboards},
	{path: "/dashboards-new", section: "dashboards", template: "dashboard-new", load: (*Server).loadNewDashboard},
	{path: "/dashboards/{name}", section: "dashboards", template: "dashboard", load: (*Server).loadDashboard, stream: (*Server).followDashboard},
	{path: "/dashboards/{name}/panel", section: "dashboards", template: "dashboard-panel", load: (*Server).loadDashboardForm},
	{path: "/dashboards/{name}/settings", section: "dashboards", template: "dashboard-settings", load: (*Server).loadDashboardForm},
	{path: "/dashboards/{name}/remove", section: "dashboards", template: "dashboard-remove", load: (*Server).loadDashboardRemoval},
	{path: "/streams", section: "streams", template: "streams", load: (*Server).loadStreams, parts: []string{"list"}},
	{path: "/streams/{name}", section: "streams", template: "stream", load: (*Server).loadStream, stream: (*Server).followStream},
	{path: "/streams/{name}/search", section: "streams", template: "search", load: (*Server).loadSearch},
	{path: "/streams/{name}/seek", section: "streams", template: "seek", load: (*Server).loadSeek},
	{path: "/streams/{name}/columns", section: "streams", template: "columns", load: (*Server).loadColumns},
	{path: "/streams/{name}/partitions", section: "streams", template: "partitions", load: (*Server).loadPartitions, parts: []string{"list"}, every: listRefresh},
	{path: "/streams/{name}/readers", section: "streams", template: "readers", load: (*Server).loadReaders, parts: []string{"list"}, every: listRefresh},
	{path: "/streams/{name}/dead", section: "streams", template: "dead", load: (*Server).loadDead},
	{path: "/streams/{name}/{partition}/{offset}", section: "streams", template: "record", load: (*Server).loadRecord},
	{path: "/connectors", section: "connectors", template: "connectors", load: (*Server).loadConnectors, parts: []string{"all"}, every: 2 * time.Second},
	{path: "/alerts", section: "alerts", template: "alerts", load: (*Server).loadAlerts, parts: []string{"all"}, every: 2 * time.Second},
	{path: "/alerts/silence", section: "alerts", template: "silence", load: (*Server).loadSilence},
	{path: "/alerts/receivers", section: "alerts", template: "receivers", load: (*Server).loadReceivers, parts: []string{"list"}, every: listRefresh},
	{path: "/groups", section: "groups", template: "groups", load: (*Server).loadGroups, parts: []string{"list"}, every: listRefresh},
	{path: "/groups/{name}", section: "groups", template: "group", load: (*Server).loadGroup, parts: []string{"list"}, every: listRefresh},
	{path: "/registry", section: "schemas", template: "subjects", load: (*Server).loadSubjects}, // /schemas and /subjects belong to the registry's API
	{path: "/registry/{name}", section: "schemas", template: "subject", load: (*Server).loadSubject},
	{path: "/statements", section: "statements", template: "statements", load: (*Server).loadStatements, parts: []string{"list"}},
	{path: "/queues", section: "queues", template: "queues", load: (*Server).loadQueues, parts: []string{"list"}, every: listRefresh},
	{path: "/usage", section: "usage", template: "usage", load: (*Server).loadUsage, parts: []string{"list"}, every: listRefresh},
	{path: "/backups", section: "backups", template: "backups", load: (*Server).loadBackups, parts: []string{"list"}, every: listRefresh},
	{path: "/access", section: "access", template: "roles", load: (*Server).loadRoles},
	{path: "/access/roles/{name}", section: "access", template: "role", load: (*Server).loadRole},
	{path: "/access/grants", section: "access", template: "grants", load: (*Server).loadGrants},
	{path: "/access/tokens", section: "access", template: "tokens", load: (*Server).loadTokens},
	{path: "/access/audit", section: "access", template: "audit", load: (*Server).loadAudit},
	{path: "/find", section: "find", template: "find", load: (*Server).loadFind},
	{path: "/views", section: "views", template: "views", load: (*Server).loadViews, parts: []string{"list"}},
	{path: "/views/{name}", section: "views", template: "view", load: (*Server).loadView, parts: []string{"state", "graph", "rows", "trouble", "stages"}},
	{path: uploadPath, section: "load", template: "load", load: (*Server).loadUploadForm},
	{path: uploadPath + "/{id}", section: "load", template: "review", load: (*Server).loadReview},
	{path: "/lineage", section: "lineage", template: "lineage", load: (*Server).loadLineage, stream: (*Server).followLineage},
	{path: "/sql", section: "sql", template: "sql", load: (*Server).loadSheet, stream: (*Server).followSheet, editor: true},
	{path: "/cluster", section: "cluster", template: "cluster", load: (*Server).loadCluster, parts: []string{"state", "nodes", "moves", "partitions"}},
}

// actions are the forms.
var actions = []action{
	{path: uploadPath + "/{id}", do: (*Server).reviewFile},
	{path: "/sql", do: (*Server).runSheet},
	{path: "/cluster/drain", do: (*Server).drain},
	{path: "/cluster/remove", do: (*Server).remove},
	{path: "/alerts/silence", do: (*Server).silence},
	{path: "/alerts/silence/end", do: (*Server).endSilence},
}

// charted is data with charts: uPlot draws them, and they are shown as tables too. The page has {{chart .}} for each.
type charted interface{ Charts() []Chart }

// Chart is numbers over time. Arrays may have NaN's place taken by nil: then there was no figure.
type Chart struct {
	ID    string `json:"id"`
	Title string `json:"title"`
	// Unit is how values are written: count, rate, bytes, byterate, seconds or percent.
	Unit  string       `json:"unit"`
	Names []string     `json:"names"` // of the lines
	At    []int64      `json:"at"`    // seconds since the Unix epoch, ascending
	Lines [][]*float64 `json:"lines"` // for each name a value at each time
}

func chartsOf(data any) []Chart {
	if c, ok := data.(charted); ok {
		return c.Charts()
	}
	return nil
}

// frame is what layout.html gets.
type frame struct {
	Title         template.HTML
	Node, Section string
	Navigation    []sectionGroup
	Query         string // what was searched for
	Content       template.HTML
	Live          bool
	User          string // who has logged in
	StyleNonce    string // see allowStyleSheet
}

// MaxUpload returns the size limit of a dropped file, which the script checks before it sends anything.
func (frame) MaxUpload() int { return upload.MaxBytes }

// loadTimeout is how long a page may take to be made.
const loadTimeout = 10 * time.Second

// serve answers with a page, or with its changes.
func (s *Server) serve(w http.ResponseWriter, r *http.Request, p *page) {
	r.SetPathValue("name", graph.NameOf(r.PathValue("name")))
	if isLive(r) {
		s.live(w, r, p)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), loadTimeout)
	defer cancel()
	data, err := p.load(s, r.WithContext(ctx))
	var to redirect
	switch {
	case errors.As(err, &to):
		http.Redirect(w, r, string(to), http.StatusSeeOther)
	case err != nil:
		s.fail(w, r, statusOf(err), err)
	default:
		s.show(w, r, http.StatusOK, p, data)
	}
}

// redirect is returned by a load function whose answer is another page.
type redirect string

func (r redirect) Error() string { return "see " + string(r) }

// show writes a page within the frame.
func (s *Server) show(w http.ResponseWriter, r *http.Request, status int, p *page, data any) {
	t := s.pages[p.template]()
	var nonce string
	if p.editor {
		nonce = allowStyleSheet(w.Header())
	}
	var title, content, whole bytes.Buffer
	err := errors.Join(t.ExecuteTemplate(&title, "title", data), t.ExecuteTemplate(&content, "outcome", s.outcomeFor(r)), t.ExecuteTemplate(&content, "content", data))
	if err == nil {
		err = t.ExecuteTemplate(&whole, "layout", frame{
			Title: template.HTML(title.String()), Node: s.cfg.Node, Section: p.section, Navigation: navigation(), Query: r.URL.Query().Get("q"),
			Content: template.HTML(content.String()), Live: len(p.parts) > 0 || p.stream != nil, User: s.user(r.Context()), StyleNonce: nonce,
		})
	}
	if err != nil { // a defect: a template asks for what isn't there
		s.log.Error("could not render a console page", "page", p.template, "err", err)
		http.Error(w, "could not render this page; see the node's log for details", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store") // a page that is looked at again must not tell of yesterday
	w.WriteHeader(status)
	_, _ = w.Write(whole.Bytes()) // a browser that left needs no answer
}

// act does what a form asks, and shows the page where its effect is to be seen.
func (s *Server) act(w http.ResponseWriter, r *http.Request, a action) {
	if err := r.ParseForm(); err != nil {
		s.fail(w, r, http.StatusBadRequest, fault.Wrap(fault.Invalid, err, "the form cannot be read"))
		return
	}
	to, err := a.do(s, r)
	if err != nil {
		s.fail(w, r, statusOf(err), err)
		return
	}
	http.Redirect(w, r, to, http.StatusSeeOther)
}

// failure is what error.html gets.
type failure struct {
	Status int
	Title  string
	Text   string
	Retry  bool // it may work later
	Back   string
}

var errorPage = page{template: "error"}

// fail answers with an error, as a page for people.
func (s *Server) fail(w http.ResponseWriter, r *http.Request, status int, err error) {
	f := failure{Status: status, Title: "Request failed", Text: err.Error(), Retry: fault.Retryable(err)}
	switch status {
	case http.StatusNotFound:
		f.Title = "Not found"
	case http.StatusServiceUnavailable:
		f.Title = "Temporarily unavailable"
	case http.StatusForbidden, http.StatusMisdirectedRequest, http.StatusUnauthorized:
		f.Title = "Permission denied"
	}
	if f.Retry = f.Retry && r.Method == http.MethodGet; f.Retry {
		w.Header().Set("Refresh", "5") // seconds, also without a script
	}
	s.show(w, r, status, &errorPage, f)
}

func (s *Server) notFound(w http.ResponseWriter, r *http.Request) {
	s.fail(w, r, http.StatusNotFound, fault.New(fault.NotFound, "page %q does not exist", r.URL.Path))
}

// statusOf is the HTTP status of an error's kind.
func statusOf(err error) int {
	switch fault.KindOf(err) {
	case fault.Invalid, fault.Exists, fault.Conflict, fault.Unsupported:
		return http.StatusBadRequest
	case fault.NotFound:
		return http.StatusNotFound
	case fault.Unauthenticated:
		return http.StatusUnauthorized
	case fault.Denied:
		return http.StatusForbidden
	case fault.TooLarge:
		return http.StatusRequestEntityTooLarge
	case fault.NotPrimary, fault.Stale, fault.Unavailable, fault.Exhausted, fault.Deadline, fault.Canceled:
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}

// chartJSON is a chart in an attribute, from which the script draws it.
func chartJSON(c Chart) (string, error) {
	text, err := json.Marshal(c)
	return string(text), err
}
