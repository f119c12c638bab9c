package console

import (
	"bytes"
	"errors"
	"html/template"
	"log/slog"
	"net/http"
	"net/url"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/server/console/upload"
)

// renderer writes pages and errors as HTML. Its templates are registered before the first request, so it needs no lock.
type renderer struct {
	node      string // this node's name
	identity  identifier
	outcomes  *outcomes
	log       *slog.Logger
	templates map[string]func() *template.Template // by page.template
}

// register makes a template available to show.
func (rd *renderer) register(name string) { rd.templates[name] = lazyTemplate(name) }

// frame is the data of layout.html.
type frame struct {
	Title         template.HTML
	Node, Section string
	Navigation    []sectionGroup
	Query         string // the text in the search field
	Content       template.HTML
	Live          bool
	User          string // see userLabel
	StyleNonce    string // see allowStyleSheet
}

// MaxUpload returns the size limit of a dropped file, which the script checks before it sends anything.
func (frame) MaxUpload() int { return upload.MaxBytes }

// show writes a page within the frame.
func (rd *renderer) show(w http.ResponseWriter, r *http.Request, status int, p *page, data any) {
	t := rd.templates[p.template]()
	var nonce string
	if p.editor {
		nonce = allowStyleSheet(w.Header())
	}
	var title, content, whole bytes.Buffer
	err := errors.Join(t.ExecuteTemplate(&title, "title", data), t.ExecuteTemplate(&content, "outcome", rd.outcomes.outcomeFor(r)), t.ExecuteTemplate(&content, "content", data))
	if err == nil {
		err = t.ExecuteTemplate(&whole, "layout", frame{
			Title: template.HTML(title.String()), Node: rd.node, Section: p.section, Navigation: navigation(), Query: r.URL.Query().Get("q"),
			Content: template.HTML(content.String()), Live: len(p.parts) > 0 || p.stream != nil, User: userLabel(r.Context(), rd.identity), StyleNonce: nonce,
		})
	}
	if err != nil { // a bug: the template refers to data that does not exist
		rd.log.Error("could not render a console page", "page", p.template, "err", err)
		http.Error(w, "could not render this page; see the node's log for details", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store") // the Back button must not show an outdated page
	w.WriteHeader(status)
	_, _ = w.Write(whole.Bytes()) // fails only if the browser has left
}

// failure is the data of error.html.
type failure struct {
	Status int
	Title  string
	Text   string
	Retry  bool   // the request may succeed later
	Back   string // the page of the form that has failed
}

var errorPage = page{template: "error"}

// fail responds with the error page.
func (rd *renderer) fail(w http.ResponseWriter, r *http.Request, status int, err error) {
	f := failure{Status: status, Title: "Request failed", Text: err.Error(), Retry: fault.Retryable(err)}
	switch status {
	case http.StatusNotFound:
		f.Title = "Not found"
	case http.StatusServiceUnavailable:
		f.Title = "Temporarily unavailable"
	case http.StatusForbidden, http.StatusMisdirectedRequest, http.StatusUnauthorized:
		f.Title = "Permission denied"
	}
	if from, err := url.Parse(r.Referer()); err == nil && from.Host == r.Host && r.Method == http.MethodPost {
		f.Back = here(from.RequestURI())
	}
	if f.Retry = f.Retry && r.Method == http.MethodGet; f.Retry {
		w.Header().Set("Refresh", "5") // in seconds; works without the script
	}
	rd.show(w, r, status, &errorPage, f)
}

func (rd *renderer) notFound(w http.ResponseWriter, r *http.Request) {
	rd.fail(w, r, http.StatusNotFound, fault.New(fault.NotFound, "page %q does not exist", r.URL.Path))
}

// statusOf returns the HTTP status for an error's kind.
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
