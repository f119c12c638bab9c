package console

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/model"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// shownAlerts bounds the alerts whose instances are shown, and shownInstances those of each.
	shownAlerts, shownInstances = 20, 20
	// shownEpisodes bounds the history.
	shownEpisodes = 25
)

// alertHandler serves the alerts, silences and receivers. Its cache has its own lock.
type alertHandler struct {
	sql      *sqlRunner
	outcomes *outcomes
	backend  interface {
		Authorizer
		Episodes(ctx context.Context, limit int) ([]Episode, error)
	}
	cache *roleCache[*alertsPage]
}

// alertsPage is what fires, what may, what is silenced, and what was.
type alertsPage struct {
	Alerts   []alertLine
	Firing   int // alerts that fire, of however many rows; without those that are silenced
	Silences []silence
	History  []Episode
	Tabs     []tab
	Error    string // why the state of the alerts is unknown
}

// Yours tells whether there is an alert besides the cluster's own.
func (p *alertsPage) Yours() bool {
	return slices.ContainsFunc(p.Alerts, func(a alertLine) bool { return a.Name != clusterAlert })
}

// alertLine is an alert as SHOW ALERTS has it.
type alertLine struct {
	Name, State, Severity, Receivers, Why string
	Firing, Pending, Silenced             string
	Loud                                  int // instances that fire and aren't silenced
	Instances                             []instance
	More                                  bool // instances that aren't shown
	Readable                              bool // the role may read its instances
}

// Active tells whether an alert is worth a look.
func (a *alertLine) Active() bool { return a.State != "ok" }

// SQLName returns the alert's name as a statement needs it.
func (a *alertLine) SQLName() string { return syntax.NameText(a.Name) }

// Mark is the mark of an alert's state.
func (a *alertLine) Mark() string {
	switch a.State {
	case "firing":
		return a.Severity
	case "failed":
		return "critical"
	case "ok":
		return "ok"
	}
	return "waiting"
}

// instance is a row for which an alert fires, or may soon.
type instance struct {
	State, Text string
	Since       time.Time
	Trace       *rowTrace
}

type silence struct {
	ID, Alert, Condition, Comment string
	Until                         time.Time
}

// Episode is a period during which an instance of an alert fired.
type Episode struct {
	Alert, Severity, Summary string
	Fired, Resolved          time.Time // Resolved zero: it still fires
}

// Lasted is how long it fired; 0: it still does.
func (e Episode) Lasted() time.Duration { return max(0, e.Resolved.Sub(e.Fired)) }

// clusterAlert is the alert that every cluster has, of its own problems.
const clusterAlert = "cluster"

// alertLineOf reads a row of SHOW ALERTS.
func alertLineOf(all *rows, i int) alertLine {
	a := alertLine{Name: all.at(i, "name"), State: all.at(i, "state"), Severity: all.at(i, "severity"), Receivers: all.at(i, "receivers"),
		Why: all.at(i, "why"), Firing: all.at(i, "firing"), Pending: all.at(i, "pending"), Silenced: all.at(i, "silenced")}
	firing, _ := strconv.Atoi(a.Firing) // empty: not known
	silenced, _ := strconv.Atoi(a.Silenced)
	a.Loud = max(0, firing-silenced)
	return a
}

func (h *alertHandler) loadAlerts(r *http.Request) (any, error) {
	return h.cache.get(r.Context(), func(ctx context.Context) (*alertsPage, error) {
		within, cancel := context.WithTimeout(ctx, listTimeout)
		defer cancel()
		p, err := h.readAlerts(within)
		switch {
		case err != nil && within.Err() != nil:
			return &alertsPage{Tabs: h.alertTabs(ctx, "Alerts"), Error: noAnswer}, nil
		case statusOf(err) == http.StatusServiceUnavailable:
			return &alertsPage{Tabs: h.alertTabs(ctx, "Alerts"), Error: errorText(err)}, nil
		}
		return p, err
	})
}

func (h *alertHandler) readAlerts(ctx context.Context) (*alertsPage, error) {
	p := &alertsPage{Tabs: h.alertTabs(ctx, "Alerts")}
	all, err := h.sql.query(ctx, "SHOW ALERTS", listed)
	if err != nil {
		return nil, err
	}
	asked := 0
	for i := range all.Rows {
		a := alertLineOf(all, i)
		if a.Loud > 0 {
			p.Firing++ // the overview counts in the same way
		}
		// A member of pg_monitor sees all alerts, but not their rows. Each attempt to read those would be audited as a denial.
		if a.Readable = h.backend.Can(ctx, Select, a.Name); a.Readable && (a.State == "firing" || a.State == "pending") && asked < shownAlerts {
			asked++
			if err := h.instances(ctx, &a, all.at(i, "summary")); err != nil {
				a.Why = err.Error() // the other alerts are still shown
			}
		}
		p.Alerts = append(p.Alerts, a)
	}
	if err := h.silences(ctx, p); err != nil {
		return nil, err
	}
	p.History, err = h.backend.Episodes(ctx, shownEpisodes)
	return p, err
}

// instances reads an alert's firing rows, followed by its pending ones.
func (h *alertHandler) instances(ctx context.Context, a *alertLine, summary string) error {
	got, err := h.sql.query(ctx, fmt.Sprintf("SELECT * FROM %s WHERE _state IN ('firing', 'pending') ORDER BY _state, _since LIMIT %d", quoteName(a.Name), shownInstances+1), shownInstances)
	if err != nil {
		return err
	}
	template, err := syntax.ParseTemplate(summary)
	if err != nil {
		return err
	}
	a.More = got.More
	for i := range got.Rows {
		var text strings.Builder
		for _, part := range template {
			if part.Column == "" {
				text.WriteString(part.Text)
			} else {
				text.WriteString(got.at(i, part.Column))
			}
		}
		if text.Len() == 0 {
			text.WriteString(ruleInstanceText(got.at(i, "labels"), got.at(i, "annotations")))
		}
		if text.Len() == 0 { // without a summary, show the row's values
			for c, f := range got.Columns {
				if !strings.HasPrefix(f.Name, "_") {
					fmt.Fprintf(&text, "%s %s  ", f.Name, got.Rows[i][c].Text)
				}
			}
		}
		a.Instances = append(a.Instances, instance{State: got.at(i, "_state"), Text: strings.TrimSpace(text.String()), Since: timeOf(got.at(i, "_since")), Trace: got.TraceAt(i)})
	}
	return nil
}

// ruleInstanceText returns the summary and labels of an instance of a Prometheus rule, or "" for the row of another alert.
func ruleInstanceText(labelsJSON, annotationsJSON string) string {
	var labels, annotations model.LabelSet
	if json.Unmarshal([]byte(labelsJSON), &labels) != nil || json.Unmarshal([]byte(annotationsJSON), &annotations) != nil || labels[model.AlertNameLabel] == "" {
		return ""
	}
	delete(labels, model.AlertNameLabel)
	return string(cmp.Or(annotations["summary"], annotations["description"])) + " " + labels.String()
}

func (h *alertHandler) silences(ctx context.Context, p *alertsPage) error {
	got, err := h.sql.query(ctx, "SHOW SILENCES", listed)
	if err != nil {
		return err
	}
	for i := range got.Rows {
		p.Silences = append(p.Silences, silence{ID: got.at(i, "id"), Alert: got.at(i, "alert"), Condition: got.at(i, "condition"),
			Comment: got.at(i, "comment"), Until: timeOf(got.at(i, "until"))})
	}
	return nil
}

// silencePage is the form that silences an alert.
type silencePage struct {
	Alert     string
	Alerts    []string
	Durations []string
	Form      url.Values // as it was posted
	Error     string
}

// durations are for how long the form offers to be silent.
var durations = []string{"1 hour", "2 hours", "8 hours", "1 day", "7 days"}

func (h *alertHandler) loadSilence(r *http.Request) (any, error) {
	all, err := h.sql.query(r.Context(), "SHOW ALERTS", listed)
	if err != nil {
		return nil, err
	}
	p := &silencePage{Alert: r.FormValue("alert"), Durations: durations, Form: r.PostForm, Error: formError(r)}
	for i := range all.Rows {
		p.Alerts = append(p.Alerts, all.at(i, "name"))
	}
	slices.Sort(p.Alerts)
	return p, nil
}

// silence handles the form of silence.html.
func (h *alertHandler) silence(r *http.Request) (string, error) {
	f := r.PostForm
	text := "SILENCE " + quoteName(f.Get("alert"))
	if where := strings.TrimSpace(f.Get("where")); where != "" {
		text += " WHERE " + where
	}
	text += " FOR INTERVAL " + quoteText(f.Get("for"))
	if comment := strings.TrimSpace(f.Get("comment")); comment != "" {
		text += " COMMENT " + quoteText(comment)
	}
	return h.changeSilences(r.Context(), text, "The alert was silenced.")
}

// changeSilences runs a statement about silences, and returns the address of its outcome.
func (h *alertHandler) changeSilences(ctx context.Context, statement, done string) (string, error) {
	result, err := h.sql.collect(ctx, statement)
	if err != nil {
		return "", err
	}
	h.cache.invalidate()
	return h.outcomes.report(ctx, "/alerts", done, result), nil
}

// endSilence ends a silence before it expires.
func (h *alertHandler) endSilence(r *http.Request) (string, error) {
	var id uint64
	if _, err := fmt.Sscan(r.PostForm.Get("id"), &id); err != nil {
		return "", fault.New(fault.Invalid, "silence %q does not exist", r.PostForm.Get("id"))
	}
	return h.changeSilences(r.Context(), fmt.Sprintf("DROP SILENCE %d", id), "The silence was ended.")
}
