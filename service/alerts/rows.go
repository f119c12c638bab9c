package alerts

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/notify"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// alertFresh is the lag beyond which an alert's rows are no longer trusted.
	alertFresh = 30 * time.Second
	// alertPace is how often the changes of an alert are processed unless it lags. There may be hundreds of ticks per second.
	alertPace = 500 * time.Millisecond
	// alertRetry is the delay before an alert is followed again after an error.
	alertRetry = time.Second
	// maxAnnotation bounds an annotation of a Prometheus rule, in characters.
	maxAnnotation = 4096
)

// alertRows implements notify.Rows with the current rows of an alert.
type alertRows struct {
	svc   *Service
	name  string
	began time.Time

	mu      sync.Mutex
	alert   *notify.Alert // immutable once published
	tick    ids.Tick      // the tick of the rows; 0 before the first
	late    bool          // the rows were stale at the last call of Now
	changed chan struct{}
}

func newAlertRows(svc *Service, name string) *alertRows {
	return &alertRows{svc: svc, name: name, began: time.Now(), alert: &notify.Alert{Name: name}, changed: make(chan struct{})}
}

// Now implements notify.Rows.
func (r *alertRows) Now() (*notify.Alert, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := *r.alert
	now.At = time.UnixMicro(int64(r.tick))
	if now.Fresh = r.tick > 0 && r.svc.Applied.TickAge(r.tick) < alertFresh; now.Ended {
		now.Fresh, now.At = true, r.svc.Clock.Time()
	}
	r.late = !now.Fresh
	now.Loading = r.tick == 0 && time.Since(r.began) < alertFresh
	return &now, r.changed
}

// define sets what the labels of notifications depend on, unless rows have been published.
func (r *alertRows) define(def alertDefinition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if a := def.view.Alert; r.tick == 0 && !r.alert.Ended {
		r.alert = &notify.Alert{Name: r.name, Severity: a.Severity, URL: def.url, Home: def.home, Prometheus: a.Prometheus}
	}
}

// publish sets the rows as of a tick. A nil alert means that they have not changed.
func (r *alertRows) publish(alert *notify.Alert, tick ids.Tick) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tick = tick; alert == nil && !r.late {
		return
	}
	if alert != nil {
		r.alert = alert
	}
	close(r.changed)
	r.changed = make(chan struct{})
}

// end publishes that the alert was dropped.
func (r *alertRows) end() {
	r.mu.Lock()
	ended := &notify.Alert{Name: r.alert.Name, Severity: r.alert.Severity, URL: r.alert.URL, Home: r.alert.Home, Prometheus: r.alert.Prometheus, Ended: true}
	r.mu.Unlock()
	r.publish(ended, 0)
}

// alertDefinition is everything that determines how an alert's rows become notifications.
type alertDefinition struct {
	view      *internalv1.ViewDef
	object    *sql.Object
	silences  []*internalv1.SilenceDef // of this alert
	url, home string
}

// alertKeeper is called for each tick that changes an alert, with the added rows and all rows. It must not retain the maps. snapshot means that
// the rows are a new snapshot, so changes may have been missed.
type alertKeeper func(tick ids.Tick, added map[string]*notify.Instance, all *notify.Alert, snapshot bool)

// follow keeps the rows up to date until ctx ends.
func (r *alertRows) follow(ctx context.Context, def alertDefinition, keep alertKeeper) {
	turn := r.svc.Chores.Every(alertPace)
	defer turn.Stop()
	for ctx.Err() == nil {
		f, err := newAlertFollower(r, def, keep, func() error { return turn.Await(ctx) })
		if err == nil {
			err = r.svc.Follower.Follow(ctx, def.object, 0, 0, r.svc.Applied.CreatedTick(def.object), f)
		}
		if ctx.Err() == nil && err != errReadAgain {
			r.svc.Log.Debug("cannot follow an alert; retrying", "alert", def.view.Name, "err", err)
		}
		_ = retry.Pause(ctx, alertRetry)
	}
}

// alertFollower converts an alert's rows into instances, and publishes whole ticks.
type alertFollower struct {
	rows     *alertRows
	def      alertDefinition
	keep     alertKeeper
	rest     func() error // waits for the next alertPace
	labels   []int
	values   []int
	summary  []syntax.TemplatePart
	silences []alertSilence
	selector *deparse.RowSelector // nil unless notifications contain records
	state    int                  // index of the column _state, which the timestamps follow

	all     map[string]*notify.Instance
	count   int64           // all rows, including those beyond notify.MaxRows
	removed map[string]bool // removed in the current tick
	added   map[string]*notify.Instance
	begun   bool // the initial snapshot is complete

	incomplete *notify.Instance // fires while the alert's input lacks keys; otherwise nil
}

type alertSilence struct {
	until time.Time
	holds *expr.Predicate // nil matches every instance
}

// errReadAgain restarts a subscription that once dropped rows beyond notify.MaxRows and now holds too few, or whose input is complete again.
var errReadAgain = fault.New(fault.Conflict, "the alert's rows must be read again")

func newAlertFollower(r *alertRows, def alertDefinition, keep alertKeeper, rest func() error) (*alertFollower, error) {
	f := &alertFollower{rows: r, def: def, keep: keep, rest: rest, all: map[string]*notify.Instance{}, removed: map[string]bool{}, added: map[string]*notify.Instance{}}
	columns := def.object.Columns
	f.state = columns.Index(plan.ColState)
	if f.state < 0 || f.state+len(plan.AlertColumns) > len(columns) {
		return nil, fault.New(fault.Internal, "alert %q has no state", def.view.Name)
	}
	if def.view.Alert.Records > 0 {
		f.selector = deparse.SelectorOf(def.object)
	}
	label := map[int]bool{}
	for _, name := range def.view.Alert.Labels {
		i := columns.Index(name)
		f.labels, label[i] = append(f.labels, i), true
	}
	for i := range f.state {
		if !label[i] {
			f.values = append(f.values, i)
		}
	}
	var err error
	if f.summary, err = syntax.ParseTemplate(def.view.Alert.Summary); err != nil {
		return nil, err
	}
	for _, s := range def.silences {
		silence := alertSilence{until: time.UnixMicro(s.UntilUs)}
		cond, err := define.SilenceCondition(s.Condition, columns)
		if err == nil && cond != nil {
			silence.holds, err = expr.NewPredicate(cond, columns)
		}
		if err != nil { // CREATE OR REPLACE may have removed the columns of its condition
			r.svc.Log.Warn("a silence no longer matches its alert's columns and is ignored", "silence", s.Id, "alert", def.view.Name, "err", err)
			continue
		}
		f.silences = append(f.silences, silence)
	}
	return f, nil
}

// Change receives the changes of a tick. The removal and the insertion of an updated row arrive in any order.
func (f *alertFollower) Change(tick ids.Tick, d *record.Delta, last bool) error {
	for i := 0; d != nil && i < d.N; i++ {
		f.count += d.Weight(i)
		instance := f.instance(d, i)
		if f.begun {
			instance.Tick = uint64(tick)
		}
		if d.Weight(i) < 0 {
			f.removed[instance.Key] = true
		} else {
			f.added[instance.Key] = instance
		}
	}
	if !last {
		return nil
	}
	if _, err := f.checkInput(tick); err != nil {
		return err
	}
	vanished := map[string]*notify.Instance{} // while firing, as when their group of rules is dropped
	for key := range f.removed {
		if old, now := f.all[key], f.added[key]; old != nil && old.State == notify.Firing && (now == nil || !now.Fired.Equal(old.Fired)) {
			ended := *old
			ended.State, ended.Resolved, vanished[key] = notify.Resolved, time.UnixMicro(int64(tick)), &ended
		}
		delete(f.all, key)
	}
	maps.Copy(f.all, f.added)
	notify.Trim(f.all, notify.MaxRows)
	alert := f.alert()
	if alert.More > 0 && len(f.all) < notify.MaxRows/2 {
		return errReadAgain
	}
	f.rows.publish(alert, tick)
	f.keep(tick, vanished, alert, false)
	f.keep(tick, f.added, alert, !f.begun)
	f.begun = true
	clear(f.removed)
	clear(f.added)
	return f.wait(tick)
}

// Progress implements subscriber.
func (f *alertFollower) Progress(tick ids.Tick) error {
	var alert *notify.Alert
	if changed, err := f.checkInput(tick); err != nil {
		return err
	} else if changed {
		alert = f.alert()
	}
	f.rows.publish(alert, tick)
	return f.wait(tick)
}

// Patience implements patient.
func (f *alertFollower) Patience() time.Duration { return alertPace / 2 }

// wait lets ticks accumulate, unless the alert lags.
func (f *alertFollower) wait(tick ids.Tick) error {
	if f.rows.svc.Applied.TickAge(tick) < 2*alertPace {
		return f.rest()
	}
	return nil
}

func (f *alertFollower) alert() *notify.Alert {
	alert := &notify.Alert{
		Name: f.def.view.Name, Severity: f.def.view.Alert.Severity, URL: f.def.url, Home: f.def.home, Prometheus: f.def.view.Alert.Prometheus,
		Instances: maps.Clone(f.all), More: int(f.count) - len(f.all), Records: int(f.def.view.Alert.Records),
	}
	if f.incomplete != nil {
		alert.Incomplete, alert.Instances[f.incomplete.Key] = true, f.incomplete
	}
	return alert
}

func (f *alertFollower) instance(d *record.Delta, i int) *notify.Instance {
	fields := func(columns []int) (out []notify.Field) {
		for _, c := range columns {
			if !d.Cols[c].Null(i) {
				out = append(out, notify.Field{Name: f.def.object.Columns[c].Name, Value: string(record.AppendText(nil, &d.Cols[c], i))})
			}
		}
		return out
	}
	at := func(c int) time.Time {
		if d.Cols[c].Null(i) {
			return time.Time{}
		}
		return time.UnixMicro(d.Cols[c].Ints[i])
	}
	out := &notify.Instance{Labels: fields(f.labels), Values: fields(f.values)}
	if f.def.view.Alert.Prometheus {
		out.Labels, out.Values, out.ValueRunes = membersOf(&d.Cols[0], i, f.rows.svc.ExternalLabels), membersOf(&d.Cols[1], i, nil), maxAnnotation
	}
	out.Key = notify.MakeKey(out.Labels)
	out.State = notify.State(record.AppendText(nil, &d.Cols[f.state], i))
	out.Fired, out.Resolved = at(f.state+2), at(f.state+3)
	out.Condition, out.Traceable = f.selector.Condition(d.Cols, i)
	var summary strings.Builder
	for _, p := range f.summary {
		if c := f.def.object.Columns.Index(p.Column); p.Column != "" && c >= 0 {
			summary.Write(record.AppendText(nil, &d.Cols[c], i))
		} else {
			summary.WriteString(p.Text)
		}
	}
	out.Summary = summary.String()
	if at := slices.IndexFunc(out.Values, func(v notify.Field) bool { return v.Name == "summary" }); f.def.view.Alert.Prometheus && out.Summary == "" && at >= 0 {
		out.Summary = out.Values[at].Value
	}
	for _, s := range f.silences {
		if s.until.After(out.Silenced) && (s.holds == nil || s.holds.Holds(d, i)) {
			out.Silenced = s.until
		}
	}
	return out
}

// membersOf returns the strings of a JSON object and the defaults that it lacks, by name.
func membersOf(column *record.Column, i int, defaults map[string]string) (out []notify.Field) {
	members := maps.Clone(defaults)
	_ = json.Unmarshal(column.At(i), &members) // other values stay empty
	for _, name := range slices.Sorted(maps.Keys(members)) {
		out = append(out, notify.Field{Name: name, Value: members[name]})
	}
	return out
}
