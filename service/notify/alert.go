package notify

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// Bounds of what is told of an instance; the rest is cut off.
const (
	MaxInstances   = 5000             // of an alert that an endpoint knows to fire
	MaxRows        = 2 * MaxInstances // of an alert that are looked at: those that are over stay for a while
	maxNamed       = 50               // of a message, by name; the rest is counted
	maxFields      = 64               // labels, and as many values
	maxValueRunes  = 512              // of a label or value
	maxSummaryRune = 1024
	maxLineValue   = 100 // of a label or value where there is no summary
)

// State is what an alert's instance is in.
type State string

// The states, as the column _state has them.
const (
	Pending  State = "pending"
	Firing   State = "firing"
	Resolved State = "resolved"
)

// Field is a column's name and its value as text. Columns that are NULL have none.
type Field struct{ Name, Value string }

// Instance is a row of an alert.
type Instance struct {
	Key      string  // the labels as MakeKey has them
	Labels   []Field // in the order of the alert's columns
	Values   []Field // the other columns
	State    State
	Fired    time.Time // zero while pending
	Resolved time.Time // zero until then
	Summary  string
	Silenced time.Time // until when a silence holds messages of it back; zero: none does
	Tick     uint64    // that the row has changed in; 0: that isn't known

	ValueRunes int // if not 0, the length at which its Values are cut

	Condition string // selects the instance in a TRACE, if Traceable is set
	Traceable bool
}

// Alert is an alert with its rows as of a tick.
type Alert struct {
	Name      string
	Severity  string // info, warning or critical
	URL       string // page that shows the alert; empty: none
	Home      string // page that shows the cluster; empty: none
	Records   int    // how many input records to attach to each instance that begins to fire
	Instances map[string]*Instance
	More      int       // rows besides, beyond MaxRows
	At        time.Time // the tick
	Fresh     bool      // the rows are as new as they should be: what isn't in them isn't there
	Ended     bool      // the alert was dropped: nothing of it fires any more

	// Incomplete is set while the alert's input lacks rows. No instance resolves then, because the missing rows could be the reason.
	Incomplete bool

	Prometheus bool // the instances come from Prometheus rules, and have all their labels already
	Loading    bool // the first rows are expected soon. A repetition without them would erase the annotations.
}

// IncompleteLabel has the value "true" in the additional instance that fires while an alert's input lacks rows.
const IncompleteLabel = "millrace_incomplete"

// IncompleteSummary returns the summary of that instance, given the warning of the alert's input.
func IncompleteSummary(warning string) string {
	return warning + ". The alert can miss instances, and none resolves until the view is rebuilt."
}

// Trim leaves out the rows beyond most: what fires stays, the longest first, then what has ended last.
func Trim(rows map[string]*Instance, most int) {
	if len(rows) <= most {
		return
	}
	rank := map[State]int{Firing: 0, Resolved: 1, Pending: 2}
	all := slices.SortedFunc(maps.Values(rows), func(a, b *Instance) int {
		return cmp.Or(rank[a.State]-rank[b.State], b.Resolved.Compare(a.Resolved), a.Fired.Compare(b.Fired), cmp.Compare(a.Key, b.Key))
	})
	for _, i := range all[most:] {
		delete(rows, i.Key)
	}
}

// MakeKey identifies an instance among those of its alert: its labels as a JSON object, or a digest where they are long.
func MakeKey(labels []Field) string {
	object := make(map[string]string, len(labels))
	for _, l := range labels {
		object[l.Name] = l.Value
	}
	text, err := json.Marshal(object) // maps are written in the order of their keys
	if err != nil || len(text) > maxKeyBytes {
		return digestKey + digest(string(text)) + `"}`
	}
	return string(text)
}

const (
	maxKeyBytes = 1024
	digestKey   = `{"_digest":"`
)

// keyLabels are the labels that a key was made of, for an instance whose row has gone.
func keyLabels(key string) []Field {
	var object map[string]string
	if json.Unmarshal([]byte(key), &object) != nil {
		return nil
	}
	var out []Field
	for _, name := range slices.Sorted(maps.Keys(object)) {
		out = append(out, Field{name, object[name]})
	}
	return out
}

// labels are what identifies an instance to receivers: the alert's name, its severity unless a column says it, and its own labels.
func (a *Alert) labels(i *Instance) map[string]string {
	out := map[string]string{"alertname": a.Name}
	if a.Severity != "" && !a.Prometheus {
		out["severity"] = a.Severity
	}
	own := map[string]bool{}
	for _, f := range i.Labels[:min(len(i.Labels), maxFields)] {
		name := labelName(f.Name)
		if name == "alertname" && !a.Prometheus {
			name = "exported_alertname"
		}
		for own[name] { // "a b" and "a_b" are two columns
			name += "_"
		}
		own[name] = true
		if f.Value == "" { // an empty label is none
			continue
		}
		out[name] = cut(f.Value, maxValueRunes)
		if out[name] != f.Value { // what differs further on must not become the same
			out[name] += " " + digest(f.Value)[:8]
		}
	}
	return out
}

// annotations are what else is told of an instance.
func (i *Instance) annotations() map[string]string {
	out := map[string]string{}
	for _, f := range i.Values[:min(len(i.Values), maxFields)] {
		out[labelName(f.Name)] = cut(f.Value, cmp.Or(i.ValueRunes, maxValueRunes))
	}
	if i.Summary != "" {
		out["summary"] = cut(i.Summary, maxSummaryRune)
	}
	return out
}

// labelName makes a column's name one that Prometheus takes for a label: [a-zA-Z_][a-zA-Z0-9_]*.
func labelName(column string) string {
	name := []byte(strings.ToValidUTF8(column, "_"))
	out := name[:0]
	for _, r := range string(name) {
		if r < utf8.RuneSelf && (r == '_' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9') {
			out = append(out, byte(r))
		} else {
			out = append(out, '_')
		}
	}
	if len(out) == 0 || '0' <= out[0] && out[0] <= '9' {
		return "_" + string(out)
	}
	return string(out)
}

func (i *Instance) silenced(now time.Time) bool { return i.Silenced.After(now) }

// line says of an instance what a person reads: the alert's name and the summary, else its labels and, while it fires, its values.
func (a *Alert) line(i *Instance) string {
	text := i.Summary
	if text == "" {
		fields := i.Labels[:min(len(i.Labels), maxFields)]
		if i.State == Firing {
			fields = slices.Concat(fields, i.Values[:min(len(i.Values), maxFields)])
		}
		parts := make([]string, len(fields))
		for k, f := range fields {
			parts[k] = f.Name + "=" + cut(f.Value, maxLineValue)
		}
		text = strings.Join(parts, ", ")
	}
	if text = oneLine(cut(text, maxSummaryRune)); text == "" {
		return a.Name
	}
	return a.Name + ": " + text
}

func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

// cut shortens s to a number of runes, and shows that it did.
func cut(s string, runes int) string {
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= runes || utf8.RuneCountInString(s) <= runes {
		return s
	}
	return string([]rune(s)[:runes-1]) + "…"
}

// sorted are instances in an order that doesn't depend on who looks.
func sorted(m map[string]*Instance) []*Instance {
	return slices.SortedFunc(maps.Values(m), func(a, b *Instance) int {
		return cmp.Or(a.Fired.Compare(b.Fired), cmp.Compare(a.Key, b.Key))
	})
}
