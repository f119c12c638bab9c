package notify

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
)

// TestFormats shows what each receiver is sent, in testdata/formats; -rewrite writes it anew.
//
//	requests type=T [url=U] [secret=S] [routing_key=K] [severity=S] [many=N] [records]
//	firing|resolved|still LABELS VALUES SUMMARY
//
// many adds N more instances that fire. records attaches two records to the first change.
func TestFormats(t *testing.T) {
	datadriven.RunTest(t, "testdata/formats", func(t *testing.T, d *datadriven.TestData) string {
		r := Receiver{Name: "ops", Type: Webhook, Options: map[string]string{}}
		severity, many := "critical", 0
		for _, arg := range d.CmdArgs {
			switch arg.Key {
			case "type":
				r.Type = arg.Vals[0]
			case "url":
				r.URLs = []string{arg.Vals[0]}
			case "severity":
				severity = arg.Vals[0]
			case "many":
				d.ScanArgs(t, "many", &many)
			case "records":
			default:
				r.Options[arg.Key] = arg.Vals[0]
			}
		}
		n := noticeOf(t, d.Input, severity, many)
		if d.HasArg("records") {
			n.Changes[0].Attachment = attachmentOf(`{"host": "a"}`, `{"ms": 9007199254740993, "page": "<!channel>\n*x*"}`)
		}
		endpoint := r.Endpoints()[0]
		return shown(t, endpoint.Requests(n))
	})
}

var testTime = time.Date(2026, 12, 20, 9, 0, 0, 0, time.UTC)

// noticeOf reads a notice. The episodes began one second after the other.
func noticeOf(t *testing.T, input, severity string, many int) *Notice {
	n := &Notice{Alert: &Alert{Name: "slow", Severity: severity, URL: "http://127.0.0.1:7080/alerts/slow", Home: "http://127.0.0.1:7080"}, ID: "the-key", At: testTime.Add(time.Hour)}
	for at, line := range strings.Split(strings.TrimSpace(input), "\n") {
		parts := append(strings.SplitN(line, " ", 4), "") // the summary may be left out
		i := &Instance{State: Firing, Fired: testTime.Add(time.Duration(at) * time.Second), Summary: parts[3]}
		i.Labels, i.Values = fields(t, parts[1]), fields(t, parts[2])
		i.Key = MakeKey(i.Labels)
		if parts[0] == "still" {
			n.Firing = append(n.Firing, i)
			continue
		}
		if parts[0] == "resolved" {
			i.State, i.Resolved = Resolved, i.Fired.Add(time.Minute)
		}
		n.Changes = append(n.Changes, Change{Instance: i, Incident: fmt.Sprintf("incident-%d", at)})
	}
	for at := range many {
		labels := []Field{{"host", fmt.Sprintf("h%03d", at)}}
		i := &Instance{Key: MakeKey(labels), Labels: labels, State: Firing, Fired: testTime}
		n.Changes = append(n.Changes, Change{Instance: i, Incident: "the-rest", Counted: true})
	}
	return n
}

func fields(t *testing.T, text string) []Field {
	var object map[string]string
	if err := json.Unmarshal([]byte(text), &object); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	var out []Field
	for _, name := range slices.Sorted(maps.Keys(object)) {
		out = append(out, Field{name, object[name]})
	}
	return out
}

func shown(t *testing.T, requests []Request) string {
	var out bytes.Buffer
	for _, r := range requests {
		fmt.Fprintf(&out, "POST %s\n", r.URL)
		for _, name := range slices.Sorted(maps.Keys(r.Header)) {
			fmt.Fprintf(&out, "%s: %s\n", name, r.Header.Get(name))
		}
		if len(r.Body) > 4000 {
			fmt.Fprintf(&out, "(a long body)\n")
			continue
		}
		if err := json.Indent(&out, r.Body, "", "  "); err != nil {
			t.Fatal(err)
		}
		out.WriteByte('\n')
	}
	return out.String()
}

// TestMany checks what is left of a message about more instances than are told by name.
func TestMany(t *testing.T) {
	n := noticeOf(t, `resolved {"host":"z"} {} ended`, "warning", 200)
	var hook webhookBody
	decode(t, (&Endpoint{Receiver: Receiver{Type: Webhook}}).Requests(n)[0], &hook)
	if len(hook.Alerts) != maxNamed || hook.TruncatedAlerts != 201-maxNamed || hook.Status != "firing" {
		t.Errorf("the webhook has %d alerts, %d cut off, status %s", len(hook.Alerts), hook.TruncatedAlerts, hook.Status)
	}
	var slack slackBody
	decode(t, (&Endpoint{Receiver: Receiver{Type: Slack}}).Requests(n)[0], &slack)
	if lines := strings.Split(slack.Text, "\n"); len(lines) != maxNamed+2 || !strings.Contains(slack.Text, ": 151 more") {
		t.Errorf("Slack gets %d lines: %s", len(lines), slack.Text)
	}
	if got := (&Endpoint{Receiver: Receiver{Type: Alertmanager}}).Requests(n); len(got) != 1 {
		t.Errorf("Alertmanager gets %d requests", len(got))
	} else {
		var alerts []postableAlert
		if decode(t, got[0], &alerts); len(alerts) != 201 {
			t.Errorf("Alertmanager hears of %d alerts, not of all 201", len(alerts))
		}
	}
	if got := (&Endpoint{Receiver: Receiver{Type: PagerDuty}}).Requests(n); len(got) != 2 {
		t.Errorf("PagerDuty gets %d events, not the end and one for the rest", len(got))
	}
}

func decode(t *testing.T, r Request, into any) {
	t.Helper()
	if err := json.Unmarshal(r.Body, into); err != nil {
		t.Fatal(err)
	}
}

// TestLabels checks that labels are what Prometheus takes, and stay apart.
func TestLabels(t *testing.T) {
	long := strings.Repeat("ä", maxValueRunes)
	for _, c := range []struct {
		name string
		in   []Field
		want map[string]string
	}{
		{"plain", []Field{{"host", "a"}}, map[string]string{"host": "a"}},
		{"an empty one is none", []Field{{"host", ""}}, map[string]string{}},
		{"letters that aren't taken", []Field{{"größe x", "1"}, {"1st", "2"}}, map[string]string{"gr__e_x": "1", "_1st": "2"}},
		{"that become the same", []Field{{"a b", "1"}, {"a_b", "2"}}, map[string]string{"a_b": "1", "a_b_": "2"}},
		{"the alert's name stays", []Field{{"alertname", "x"}}, map[string]string{"exported_alertname": "x"}},
		{"a severity of its own", []Field{{"severity", "page"}}, map[string]string{"severity": "page"}},
		{"as long as can be", []Field{{"host", long}}, map[string]string{"host": long}},
	} {
		t.Run(c.name, func(t *testing.T) {
			want := map[string]string{"alertname": "slow", "severity": "warning"}
			maps.Copy(want, c.want)
			if got := (&Alert{Name: "slow", Severity: "warning"}).labels(&Instance{Labels: c.in}); !maps.Equal(got, want) {
				t.Errorf("%v, not %v", got, want)
			}
		})
	}
	a, b := &Instance{Labels: []Field{{"host", long + "1"}}}, &Instance{Labels: []Field{{"host", long + "2"}}}
	if alert := (&Alert{}); alert.labels(a)["host"] == alert.labels(b)["host"] {
		t.Error("labels that differ where they are cut off are the same")
	}
}

// TestTrim checks that what is over never takes the place of what fires: nobody would hear of that.
func TestTrim(t *testing.T) {
	rows := map[string]*Instance{}
	for key, i := range map[string]Instance{
		"fires": {State: Firing, Fired: testTime.Add(time.Hour)}, "waits": {State: Pending},
		"over": {State: Resolved, Fired: testTime, Resolved: testTime.Add(time.Minute)}, "just over": {State: Resolved, Fired: testTime, Resolved: testTime.Add(time.Hour)},
		"fires longer": {State: Firing, Fired: testTime},
	} {
		i.Key = key
		rows[key] = &i
	}
	for most, want := range [][]string{4: {"fires", "fires longer", "just over", "over"}, 3: {"fires", "fires longer", "just over"}, 1: {"fires longer"}} {
		left := maps.Clone(rows)
		if Trim(left, most); want != nil && !slices.Equal(slices.Sorted(maps.Keys(left)), want) {
			t.Errorf("of %d are left %v, not %v", most, slices.Sorted(maps.Keys(left)), want)
		}
	}
}
