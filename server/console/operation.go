package console

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

// operation is a form that runs one statement as the logged-in role. GET /do/NAME shows the form and changes nothing; POST runs the statement.
type operation struct {
	Section string // of the navigation
	Title   string
	About   string // the consequences
	Subject string // code that the operation applies to; usually empty
	Button  string
	Back    string // the page that shows the effect
	Done    string // the message after success
	Missed  string // the error if the statement reports that it has changed nothing
	// Destructive operations run only after the user has seen the exact statement.
	Destructive bool
	Fields      []formField
	// statement builds the statement from the form. The text of a password field is replaced when the statement is built for display.
	statement func(form url.Values) (string, error)
	// check, if set, returns an error instead of letting a statement run that would report success without doing anything.
	check func(context.Context) error
}

// formField is an input of an operation's form.
type formField struct {
	Name, Label, Hint string
	Type              string // text, number, password, checkbox, select or time
	Options           []formOption
	Optional          bool
	Zoned             bool   // a time that is typed into the text field is in the browser's zone
	ShownFor          string // if set, the field is visible only while an option with this value is selected
	Value             string
}

type formOption struct{ Value, Label string }

// operationConstructor returns an operation. Its parameters, from the URL, identify the object.
type operationConstructor func(ctx context.Context, params url.Values) (*operation, error)

// invalidator is a cache that a statement can make stale.
type invalidator interface{ invalidate() }

// operationHandler shows the forms of all operations, and runs their statements. It has no mutable state.
type operationHandler struct {
	constructors map[string]operationConstructor // by the name in the URL
	sql          *sqlRunner
	outcomes     *outcomes
	render       *renderer
	caches       []invalidator // invalidated after each operation, so that the next page shows its effect
}

// fixed returns the builder of a statement that needs no input.
func fixed(statement string) func(url.Values) (string, error) {
	return func(url.Values) (string, error) { return statement, nil }
}

// operationPage is an operation's form, or the request to confirm its statement.
type operationPage struct {
	*operation
	Action    string // the form's address
	Statement string // without secrets; empty until the form is filled in
	Confirm   bool   // the fields are hidden, and the button runs Statement
	Error     string
	Zone      string // the UTC offset of the time fields
	ZoneName  string // the browser's time zone, for times that are typed as text
}

// serveOperation shows an operation's form, or runs it.
func (h *operationHandler) serveOperation(w http.ResponseWriter, r *http.Request) {
	construct := h.constructors[r.PathValue("operation")]
	if construct == nil {
		h.render.notFound(w, r)
		return
	}
	if err := r.ParseForm(); err != nil {
		h.render.fail(w, r, http.StatusBadRequest, fault.Wrap(fault.Invalid, err, "the form cannot be read"))
		return
	}
	op, err := construct(r.Context(), r.URL.Query())
	if err != nil {
		h.render.fail(w, r, statusOf(err), err)
		return
	}
	p := &operationPage{operation: op, Action: r.URL.RequestURI(), Confirm: len(op.Fields) == 0}
	status := http.StatusOK
	if r.Method == http.MethodPost {
		done, err := h.submit(r, p)
		if done != "" {
			http.Redirect(w, r, done, http.StatusSeeOther)
			return
		}
		if err != nil {
			status, p.Error = statusOf(err), errorText(err)
		}
	} else if p.Confirm {
		p.Statement, _ = op.statement(nil) // a statement without input cannot fail
	}
	h.render.show(w, r, status, &page{template: "operation", section: op.Section}, p)
}

// submit handles a posted form. It returns the address of the outcome if the statement ran, and otherwise leaves p ready to be shown again.
func (h *operationHandler) submit(r *http.Request, p *operationPage) (done string, err error) {
	form, shown := p.fill(r.PostForm)
	if r.PostForm.Has("edit") {
		return "", nil
	}
	display, err := p.statement(shown)
	if err != nil {
		return "", err
	}
	p.Statement = display
	if p.Destructive && r.PostForm.Get("confirmed") != p.Confirmation() {
		p.Confirm = true
		return "", nil
	}
	statement, err := p.statement(form)
	if err != nil {
		return "", err
	}
	if p.check != nil {
		if err := p.check(r.Context()); err != nil {
			return "", err
		}
	}
	result, err := h.sql.collect(r.Context(), statement)
	if err != nil {
		return "", err
	}
	result.Statement = p.Statement
	for _, c := range h.caches {
		c.invalidate()
	}
	if p.Missed != "" && strings.HasSuffix(result.tag, " 0") {
		return "", fault.New(fault.Conflict, "%s", p.Missed)
	}
	return h.outcomes.report(r.Context(), p.Back, p.Done, result), nil
}

// Confirmation is the value with which the form confirms its statement. It is escaped, because browsers change the line breaks in a form.
func (p *operationPage) Confirmation() string { return url.QueryEscape(p.Statement) }

// fill copies posted values into the fields, except for passwords. It returns the values of the fields, and the same with a placeholder for each
// password.
func (p *operationPage) fill(posted url.Values) (form, shown url.Values) {
	p.Zone, p.ZoneName = posted.Get("zone"), posted.Get("zone_name")
	form = url.Values{"zone": {p.Zone}, "zone_name": {p.ZoneName}}
	shown = maps.Clone(form)
	for i := range p.Fields {
		f := &p.Fields[i]
		value := posted.Get(f.Name)
		form.Set(f.Name, value)
		if f.Type != "password" {
			f.Value = value
		} else if value != "" {
			// If the form is shown again, submitting it without the password must not succeed.
			value, f.Optional, f.Hint = "********", false, "Enter the password again; it is not sent back to the browser."
		}
		shown.Set(f.Name, value)
	}
	return form, shown
}

// oneOf returns a value if it is among the allowed ones. Keywords in statements must pass through it, because they cannot be quoted.
func oneOf(what, value string, allowed ...string) (string, error) {
	if !slices.Contains(allowed, value) {
		return "", fault.New(fault.Invalid, "%q is not a valid %s; choose one of %s", value, what, strings.Join(allowed, ", "))
	}
	return value, nil
}

// optionsOf returns options whose labels are their values.
func optionsOf(values ...string) (out []formOption) {
	for _, v := range values {
		out = append(out, formOption{v, v})
	}
	return out
}

// formTime reads a time field. The page's script supplies the browser's UTC offset as "zone"; without it, the time is in UTC.
func formTime(form url.Values, name string) (time.Time, error) {
	text := form.Get(name) + cmp.Or(form.Get("zone"), "Z")
	for _, layout := range []string{time.RFC3339Nano, "2006-01-02T15:04Z07:00"} {
		if t, err := time.Parse(layout, text); err == nil {
			return t, nil
		}
	}
	return time.Time{}, fault.New(fault.Invalid, "%q is not a valid time; enter a date and a time of day, such as 2026-01-31T14:00", form.Get(name))
}

// sqlTime writes a time as a string for a statement.
func sqlTime(t time.Time) string { return sqlText(t.Format("2006-01-02 15:04:05.999999-07:00")) }

// formNumber reads a field with a non-negative integer.
func formNumber(form url.Values, name string) (int64, error) {
	n, err := strconv.ParseUint(strings.TrimSpace(form.Get(name)), 10, 62) // leaves room to add a page's rows to an offset
	if err != nil {
		return 0, fault.New(fault.Invalid, "%q is not a valid %s; enter a whole number that is 0 or greater", form.Get(name), name)
	}
	return int64(n), nil
}
