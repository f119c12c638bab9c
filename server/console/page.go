package console

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/server/console/graph"
)

// page is a screen of the console.
type page struct {
	path     string // a pattern of http.ServeMux, without the method
	section  string // the entry of the navigation that is marked
	template string // templates/NAME.html, which defines "title", "content" and the parts
	// load returns the data of the templates. Its only input is the URL, and it changes nothing.
	load func(*http.Request) (any, error)
	// parts are the templates that are sent again when their text has changed. The content includes each as {{part "NAME" .}}.
	parts []string
	every time.Duration // how often the parts are rendered again; 0 means refresh
	// stream, if set, sends the page's events in place of followParts.
	stream func(*http.Request, *shown) error
	// editor is set for a page with the SQL editor, whose script adds a style sheet.
	editor bool
}

// action handles a posted form, and returns the address of the page to show next.
type action struct {
	path string
	do   func(*http.Request) (to string, err error)
	// form, if set, is the page that is shown again after an error. Its load function reads the posted form, and the error from formError.
	form *page
}

type formErrorKey struct{}

// formError returns the message for a form that is shown again after an error, and otherwise "".
func formError(r *http.Request) string {
	text, _ := r.Context().Value(formErrorKey{}).(string)
	return text
}

// router serves the pages and actions of the route table. It has no state.
type router struct {
	render *renderer
	live   *liveUpdates
}

// loadTimeout bounds the time for loading the data of a page.
const loadTimeout = 10 * time.Second

// serve responds with a page, or with its event stream.
func (rt *router) serve(w http.ResponseWriter, r *http.Request, p *page) {
	r.SetPathValue("name", graph.NameOf(r.PathValue("name")))
	if isLive(r) {
		rt.live.serve(w, r, p)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), loadTimeout)
	defer cancel()
	data, err := p.load(r.WithContext(ctx))
	var to redirect
	switch {
	case errors.As(err, &to):
		http.Redirect(w, r, string(to), http.StatusSeeOther)
	case err != nil:
		rt.render.fail(w, r, statusOf(err), err)
	default:
		rt.render.show(w, r, http.StatusOK, p, data)
	}
}

// redirect is returned by a load function whose answer is another page.
type redirect string

func (r redirect) Error() string { return "see " + string(r) }

// lastPage is returned by an action after which this node stops, so that it could not serve the target of a redirect.
type lastPage struct {
	page *page
	data any
}

func (*lastPage) Error() string { return "this node is stopping" }

// act runs a form's action, and redirects to the page that shows its effect.
func (rt *router) act(w http.ResponseWriter, r *http.Request, a action) {
	if err := r.ParseForm(); err != nil {
		rt.render.fail(w, r, http.StatusBadRequest, fault.Wrap(fault.Invalid, err, "the form cannot be read"))
		return
	}
	to, err := a.do(r)
	if err == nil {
		http.Redirect(w, r, to, http.StatusSeeOther)
		return
	}
	if last, ok := errors.AsType[*lastPage](err); ok {
		rt.render.show(w, r, http.StatusOK, last.page, last.data)
		return
	}
	if a.form != nil {
		ctx, cancel := context.WithTimeout(context.WithValue(r.Context(), formErrorKey{}, errorText(err)), loadTimeout)
		defer cancel()
		if data, loadErr := a.form.load(r.WithContext(ctx)); loadErr == nil {
			rt.render.show(w, r, statusOf(err), a.form, data)
			return
		}
	}
	rt.render.fail(w, r, statusOf(err), err)
}
