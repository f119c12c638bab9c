package console

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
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

// alertsPage is what fires, what may, what is silenced, and what was.
type alertsPage struct {
	Alerts   []alertLine
	Firing   int // alerts that fire, of however many rows; without those that are silenced
	Silences []silence
	History  []Episode
	Tabs     []tab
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

// firingTimeout is how long the first page waits for word of alerts: without a leader there is none, and that is said there anyway.
const firingTimeout = time.Second

// firing is the alerts that fire and aren't silenced, but for the cluster's own, which tells of the same problems as the first page.
func (s *Server) firing(ctx context.Context) ([]alertLine, error) {
	return s.fires.get(ctx, s.backend, func(ctx context.Context) ([]alertLine, error) {
		ctx, cancel := context.WithTimeout(ctx, firingTimeout)
		defer cancel()
		all, err := s.query(ctx, "SHOW ALERTS", listed)
		if err != nil {
			s.log.Debug("alert status is unavailable", "err", err)
			return nil, nil
		}
		var out []alertLine
		for i := range all.Rows {
			a := alertLineOf(all, i)
			if a.State == "firing" && a.Loud > 0 && a.Name != clusterAlert {
				out = append(out, a)
			}
		}
		return out, nil
	})
}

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

func (s *Server) loadAlerts(r *http.Request) (any, error) {
	return s.alerts.get(r.Context(), s.backend, func(ctx context.Context) (*alertsPage, error) { return s.askAlerts(ctx) })
}

func (s *Server) askAlerts(ctx context.Context) (*alertsPage, error) {
	p := &alertsPage{Tabs: s.alertTabs(ctx, "Alerts")}
	all, err := s.query(ctx, "SHOW ALERTS", listed)
	if err != nil {
		return nil, err
	}
	asked := 0
	for i := range all.Rows {
		a := alertLineOf(all, i)
		if a.Loud > 0 {
			p.Firing++ // as the first page counts
		}
		if (a.State == "firing" || a.State == "pending") && asked < shownAlerts {
			asked++
			if err := s.instances(ctx, &a, all.at(i, "summary")); err != nil {
				a.Why = err.Error() // one that can't be read hides no other
			}
		}
		p.Alerts = append(p.Alerts, a)
	}
	if err := s.silences(ctx, p); err != nil {
		return nil, err
	}
	p.History, err = s.backend.Episodes(ctx, shownEpisodes)
	return p, err
}

// instances reads the rows of an alert that fire or may soon, those that fire first.
func (s *Server) instances(ctx context.Context, a *alertLine, summary string) error {
	got, err := s.query(ctx, fmt.Sprintf("SELECT * FROM %s WHERE _state IN ('firing', 'pending') ORDER BY _state, _since LIMIT %d", quoteName(a.Name), shownInstances+1), shownInstances)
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
		if text.Len() == 0 { // no summary: the values tell
			for c, f := range got.Columns {
				if !strings.HasPrefix(f.Name, "_") {
					fmt.Fprintf(&text, "%s %s  ", f.Name, got.Rows[i][c].Text)
				}
			}
		}
		a.Instances = append(a.Instances, instance{State: got.at(i, "_state"), Text: strings.TrimSpace(text.String()), Since: timeOf(got.at(i, "_since"))})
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

func (s *Server) silences(ctx context.Context, p *alertsPage) error {
	got, err := s.query(ctx, "SHOW SILENCES", listed)
	if err != nil {
		return err
	}
	for i := range got.Rows {
		p.Silences = append(p.Silences, silence{ID: got.at(i, "id"), Alert: got.at(i, "alert"), Condition: got.at(i, "condition"),
			Comment: got.at(i, "comment"), Until: timeOf(got.at(i, "until"))})
	}
	return nil
}

// timeOf reads a TIMESTAMPTZ as results have it; zero for NULL.
func timeOf(text string) time.Time {
	t, _ := time.Parse("2006-01-02 15:04:05.999999999-07", text)
	return t
}

// silencePage is the form that silences an alert.
type silencePage struct {
	Alert     string
	Alerts    []string
	Durations []string
}

// durations are for how long the form offers to be silent.
var durations = []string{"1 hour", "2 hours", "8 hours", "1 day", "7 days"}

func (s *Server) loadSilence(r *http.Request) (any, error) {
	all, err := s.query(r.Context(), "SHOW ALERTS", listed)
	if err != nil {
		return nil, err
	}
	p := &silencePage{Alert: r.URL.Query().Get("alert"), Durations: durations}
	for i := range all.Rows {
		p.Alerts = append(p.Alerts, all.at(i, "name"))
	}
	slices.Sort(p.Alerts)
	return p, nil
}

// silence does what the form of silence.html asks.
func (s *Server) silence(r *http.Request) (string, error) {
	f := r.PostForm
	text := "SILENCE " + quoteName(f.Get("alert"))
	if where := strings.TrimSpace(f.Get("where")); where != "" {
		text += " WHERE " + where
	}
	text += " FOR INTERVAL " + quoteText(f.Get("for"))
	if comment := strings.TrimSpace(f.Get("comment")); comment != "" {
		text += " COMMENT " + quoteText(comment)
	}
	return s.changeSilences(r.Context(), text, "The alert was silenced.")
}

// changeSilences runs a statement about silences, and returns the address of its outcome.
func (s *Server) changeSilences(ctx context.Context, statement, done string) (string, error) {
	result, err := s.collect(ctx, statement)
	if err != nil {
		return "", err
	}
	s.alerts.forget()
	return s.report(ctx, "/alerts", done, result), nil
}

// endSilence ends one before its time.
func (s *Server) endSilence(r *http.Request) (string, error) {
	var id uint64
	if _, err := fmt.Sscan(r.PostForm.Get("id"), &id); err != nil {
		return "", fault.New(fault.Invalid, "silence %q does not exist", r.PostForm.Get("id"))
	}
	return s.changeSilences(r.Context(), fmt.Sprintf("DROP SILENCE %d", id), "The silence was ended.")
}
