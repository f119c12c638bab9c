package console

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/server/console/chart"
	"github.com/millrace/millrace/service/promquery"
	"github.com/millrace/millrace/session/panels"
	"github.com/millrace/millrace/sql/syntax"
)

// panelQuery returns the single SELECT in a text, without the semicolon and comments around it, so that it can be embedded in a statement.
func (h *dashboardFormHandler) panelQuery(text string) (string, error) {
	all, err := h.sql.parse(text)
	if err != nil {
		return "", err
	}
	if len(all) == 1 {
		if query, ok := all[0].(*syntax.Select); ok {
			return query.Text(), nil
		}
	}
	return "", fault.New(fault.Invalid, "the query of a panel must be one SELECT statement")
}

// sqlStart matches a text that is meant as SQL, so that its author gets the error of that parser.
var sqlStart = regexp.MustCompile(`(?i)^[\s(]*(--|/\*|$|(select|with|values|table|insert|update|delete|create|alter|drop|show)\b)`)

// promQLPanel returns the query of a panel for a PromQL expression.
func promQLPanel(expression, panelType string) (string, error) {
	if _, err := promquery.Parser().ParseExpr(expression); err != nil {
		return "", fault.Wrap(fault.Invalid, err, "the query of a panel must be one SELECT statement or a PromQL expression")
	}
	return syntax.PromQLPanel(expression, panelType), nil
}

// savePanel adds a panel, or replaces the one that the form names. If the form has no dashboard, the field target selects it.
func (h *dashboardFormHandler) savePanel(ctx context.Context, form url.Values) (dashboardChange, error) {
	query, err := h.panelQuery(form.Get("q"))
	if err != nil && !sqlStart.MatchString(form.Get("q")) {
		query, err = promQLPanel(form.Get("q"), form.Get("type"))
	}
	if err != nil {
		return dashboardChange{}, err
	}
	options := map[string]string{}
	for name := range form { // PanelDefinition picks the options
		options[name] = form.Get(name)
	}
	dashboard := cmp.Or(form.Get("dashboard"), form.Get("target"))
	if name := form.Get("panel"); name != "" {
		return dashboardChange{alterDashboardText(dashboard) + "REPLACE " + syntax.PanelDefinition(name, options, query), dashboard, name}, nil
	}
	return h.addPanel(ctx, dashboard, options, query)
}

// addResult turns a worksheet's query into a panel of the role's own dashboard, with a type and a title that suit its result.
func (h *dashboardFormHandler) addResult(ctx context.Context, form url.Values) (dashboardChange, error) {
	query, err := h.panelQuery(form.Get("q"))
	if err != nil {
		return dashboardChange{}, err
	}
	options, err := h.suggestPanel(ctx, query)
	if err != nil {
		return dashboardChange{}, err
	}
	return h.addPanel(ctx, "", options, query)
}

// suggestPanel runs a query and returns panel options for it. If it is slow, the dashboard chooses the type later.
func (h *dashboardFormHandler) suggestPanel(ctx context.Context, query string) (map[string]string, error) {
	all, err := h.sql.parse(query)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	session, err := h.sql.beginReadOnly(ctx)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	var out chartOutput
	if _, err := session.Execute(ctx, all[0], &out); ctx.Err() != nil {
		return nil, nil
	} else if err != nil && !errors.Is(err, errMost) {
		return nil, err
	}
	options := map[string]string{"title": out.builder.Title()}
	if kind := out.builder.Suggest(); kind != chart.Number || out.rows > 0 { // an empty result says little about later ones
		options["type"] = kind
	}
	if options["type"] == chart.Line || options["type"] == chart.Map {
		options["width"], options["height"] = "12", "3"
	}
	return options, nil
}

// chartOutput collects as many rows as a chart can show.
type chartOutput struct {
	rowsOutput
	builder *chart.Builder
	rows    int
}

// Schema implements pgwire.Output.
func (o *chartOutput) Schema(columns record.Schema) error {
	o.builder = chart.NewBuilder("", columns)
	return nil
}

// Rows implements pgwire.Output.
func (o *chartOutput) Rows(d *record.Delta) error {
	if o.rows += d.N; !o.builder.Add(d) {
		return errMost
	}
	return nil
}

// addPanel appends a panel to a dashboard. An empty name selects the role's own dashboard, which is created on first use.
func (h *dashboardFormHandler) addPanel(ctx context.Context, dashboard string, options map[string]string, query string) (dashboardChange, error) {
	name, title := identifierFrom(options["title"], "panel"), ""
	if dashboard == "" {
		dashboard, title = "my_dashboard", "My dashboard"
		if user := userLabel(ctx, h.identity); user != "" {
			dashboard, title = syntax.CutName(user+"_dashboard"), "Dashboard of "+user
		}
	}
	d, err := h.dashboards.openDashboard(ctx, dashboard)
	if fault.KindOf(err) == fault.NotFound && title != "" {
		create := syntax.DashboardDefinition(dashboard, map[string]string{"title": title}, []string{syntax.PanelDefinition(name, options, query)})
		return dashboardChange{create, dashboard, name}, nil
	} else if err != nil {
		return dashboardChange{}, err
	}
	name = unusedName(name, func(name string) bool {
		return slices.ContainsFunc(d.Panels, func(p panels.Panel) bool { return p.Name == name })
	})
	return dashboardChange{alterDashboardText(dashboard) + "ADD " + syntax.PanelDefinition(name, options, query), dashboard, name}, nil
}

var nonIdentifier = regexp.MustCompile(`[^a-z0-9]+`)

// identifierFrom derives a short ASCII name from a title.
func identifierFrom(title, fallback string) string {
	const most = 40
	name := nonIdentifier.ReplaceAllString(strings.ToLower(title), "_")
	return cmp.Or(strings.Trim(name[:min(len(name), most)], "_"), fallback)
}

// unusedName appends a number to a name if it is taken.
func unusedName(base string, taken func(string) bool) string {
	name := base
	for n := 2; taken(name); n++ {
		name = base + "_" + strconv.Itoa(n)
	}
	return name
}
