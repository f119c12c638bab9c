package console

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/panels"
	"github.com/millrace/millrace/sql/syntax"
)

// dashboardFormHandler serves the forms that change dashboards. Each form runs one statement as the logged-in role, and the page that
// follows shows that statement. The handler has no state.
type dashboardFormHandler struct {
	sql        *sqlRunner
	sheets     *sheets
	render     *renderer
	identity   identifier
	dashboards dashboardOpener
}

// dashboardOpener reads a dashboard's definition.
type dashboardOpener interface {
	openDashboard(ctx context.Context, name string) (*dashboardPage, error)
}

// dashboardForm is a page with a form, either new or as it was submitted together with an error.
type dashboardForm struct {
	Dashboard *dashboardPage // nil until the form's dashboard is chosen
	Choices   []dashboardEntry
	Values    url.Values
	Error     string
	Statement string // that failed, or that the form will run
}

// Types and Formats are the choices of the panel form.
func (*dashboardForm) Types() []string   { return syntax.PanelTypes }
func (*dashboardForm) Formats() []string { return syntax.PanelFormats }

// dashboardChange is the statement of a form, and the dashboard to show afterwards. An empty name selects the list.
type dashboardChange struct{ statement, dashboard, panel string }

// dashboardAction handles a form. After an error it shows template again, if it has one.
type dashboardAction struct {
	path, template string
	change         func(context.Context, url.Values) (dashboardChange, error)
}

func (h *dashboardFormHandler) submitDashboardForm(w http.ResponseWriter, r *http.Request, a dashboardAction) {
	ctx := r.Context()
	if err := r.ParseForm(); err != nil {
		h.render.fail(w, r, http.StatusBadRequest, fault.Wrap(fault.Invalid, err, "the form cannot be read"))
		return
	}
	form := r.PostForm
	for _, values := range form {
		values[0] = strings.ReplaceAll(values[0], "\r\n", "\n")
	}
	if form.Has("choose") && a.template != "" {
		h.showDashboardForm(w, r, a.template, "", nil)
		return
	}
	c, err := a.change(ctx, form)
	if err == nil {
		err = h.sql.executeAll(ctx, c.statement, resultOutput{&result{}})
	}
	if err != nil && a.template == "" {
		h.render.fail(w, r, statusOf(err), err)
		return
	} else if err != nil {
		h.showDashboardForm(w, r, a.template, c.statement, err)
		return
	}
	view, _ := url.ParseQuery(form.Get("view")) // a malformed one selects the default range
	view = viewParameters(view)
	if who, err := roleKey(ctx, h.identity); err == nil {
		view.Set("ran", h.sheets.keep(who, c.statement, nil))
	}
	to := url.URL{RawQuery: view.Encode(), Fragment: c.panel}
	path := "/dashboards"
	if c.dashboard != "" {
		path = dashboardPath(c.dashboard)
	}
	http.Redirect(w, r, path+to.String(), http.StatusSeeOther)
}

// showDashboardForm shows a submitted form again, with the error of its statement if there is one.
func (h *dashboardFormHandler) showDashboardForm(w http.ResponseWriter, r *http.Request, template, statement string, failed error) {
	f, status := &dashboardForm{Values: r.PostForm, Statement: statement}, http.StatusOK
	if failed != nil {
		f.Error, status = failed.Error(), statusOf(failed)
	}
	var err error
	if name := f.Values.Get("dashboard"); name != "" || template == "dashboard-settings" {
		f.Dashboard, err = h.dashboards.openDashboard(r.Context(), name)
	} else {
		f.Choices, err = listDashboards(r.Context(), h.sql)
	}
	if err != nil {
		h.render.fail(w, r, statusOf(err), err)
		return
	}
	h.render.show(w, r, status, &page{template: template, section: "dashboards"}, f)
}

// definitionOutput receives the text of SHOW CREATE, which is longer than a cell may be.
type definitionOutput struct {
	rowsOutput
	text string
}

// Schema implements pgwire.Output.
func (*definitionOutput) Schema(record.Schema) error { return nil }

// Rows implements pgwire.Output.
func (o *definitionOutput) Rows(d *record.Delta) error {
	o.text = string(d.Cols[1].At(0))
	return nil
}

// loadDashboardForm loads the forms of an existing dashboard, with the current options of the dashboard or of the panel in the URL.
func (h *dashboardFormHandler) loadDashboardForm(r *http.Request) (any, error) {
	d, err := h.dashboards.openDashboard(r.Context(), r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	f := &dashboardForm{Dashboard: d, Values: url.Values{"view": {viewParameters(r.URL.Query()).Encode()}}}
	name := r.URL.Query().Get("panel")
	if name != "" {
		i := slices.IndexFunc(d.Panels, func(p panels.Panel) bool { return p.Name == name })
		if i < 0 {
			return nil, fault.New(fault.NotFound, "panel %q of dashboard %q does not exist", name, d.Name)
		}
		f.Values.Set("panel", name)
		f.Values.Set("q", d.Panels[i].Query)
		for option, value := range d.Panels[i].Options {
			f.Values.Set(option, value)
		}
	}
	return f, nil
}

// loadDashboardRemoval loads the page that confirms the removal of a panel or dashboard.
func (h *dashboardFormHandler) loadDashboardRemoval(r *http.Request) (any, error) {
	data, err := h.loadDashboardForm(r)
	if err != nil {
		return nil, err
	}
	f := data.(*dashboardForm)
	f.Statement = removalOf(f.Dashboard.Name, f.Values.Get("panel")).statement
	return f, nil
}

func loadNewDashboard(*http.Request) (any, error) { return &dashboardForm{}, nil }

// Setting returns an option of the dashboard as it was submitted, or else as it is stored.
func (f *dashboardForm) Setting(name string) string {
	if f.Values.Has(name) {
		return f.Values.Get(name)
	}
	return f.Dashboard.Options[name]
}

func alterDashboardText(name string) string { return "ALTER DASHBOARD " + syntax.NameText(name) + " " }

func (h *dashboardFormHandler) createDashboard(ctx context.Context, form url.Values) (dashboardChange, error) {
	title := strings.TrimSpace(form.Get("title"))
	all, err := listDashboards(ctx, h.sql)
	name := unusedName(identifierFrom(title, "dashboard"), func(name string) bool {
		return slices.ContainsFunc(all, func(d dashboardEntry) bool { return d.Name == name })
	})
	return dashboardChange{statement: syntax.DashboardDefinition(name, map[string]string{"title": title}, nil), dashboard: name}, err
}

// importDashboard accepts only CREATE DASHBOARD, because the text may come from a stranger and runs as the logged-in role.
func (h *dashboardFormHandler) importDashboard(_ context.Context, form url.Values) (dashboardChange, error) {
	all, err := h.sql.parse(strings.TrimPrefix(form.Get("definition"), "\ufeff"))
	if err != nil {
		return dashboardChange{}, err
	}
	var create *syntax.CreateDashboard
	if len(all) == 1 {
		create, _ = all[0].(*syntax.CreateDashboard)
	}
	if create == nil {
		return dashboardChange{}, fault.New(fault.Invalid, "an import must be one CREATE DASHBOARD statement; run other statements on the SQL page")
	}
	text := create.Text()
	if form.Has("replace") && !create.Replace {
		text = "CREATE OR REPLACE" + text[len("CREATE"):]
	}
	return dashboardChange{statement: text, dashboard: create.Name}, nil
}

func movePanel(_ context.Context, form url.Values) (dashboardChange, error) {
	name, panel, side := form.Get("dashboard"), form.Get("panel"), " BEFORE "
	if form.Get("side") == "after" {
		side = " AFTER "
	}
	return dashboardChange{alterDashboardText(name) + "MOVE PANEL " + syntax.NameText(panel) + side + syntax.NameText(form.Get("anchor")), name, panel}, nil
}

func removeFromDashboard(_ context.Context, form url.Values) (dashboardChange, error) {
	return removalOf(form.Get("dashboard"), form.Get("panel")), nil
}

// removalOf drops a panel, or the dashboard if panel is empty.
func removalOf(dashboard, panel string) dashboardChange {
	if panel == "" {
		return dashboardChange{statement: "DROP DASHBOARD " + syntax.NameText(dashboard)}
	}
	return dashboardChange{statement: alterDashboardText(dashboard) + "DROP PANEL " + syntax.NameText(panel), dashboard: dashboard}
}

func saveDashboardSettings(_ context.Context, form url.Values) (dashboardChange, error) {
	var options []string
	for _, name := range []string{"title", "time_range", "refresh"} {
		options = append(options, name+" = "+quoteText(strings.TrimSpace(form.Get(name))))
	}
	name := form.Get("dashboard")
	return dashboardChange{statement: alterDashboardText(name) + "SET (" + strings.Join(options, ", ") + ")", dashboard: name}, nil
}

func shareDashboard(_ context.Context, form url.Values) (dashboardChange, error) {
	name, role := form.Get("dashboard"), syntax.NameText(strings.TrimSpace(form.Get("role")))
	on := " ON DASHBOARD " + syntax.NameText(name)
	statement := map[string]string{"edit": "GRANT SELECT, UPDATE" + on + " TO ", "none": "REVOKE ALL" + on + " FROM "}[form.Get("access")]
	return dashboardChange{statement: cmp.Or(statement, "GRANT SELECT"+on+" TO ") + role, dashboard: name}, nil
}
