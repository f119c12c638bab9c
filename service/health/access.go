package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Names of the problems with authentication, privileges and the delivery of alerts.
const (
	AuthenticationOff = "authentication_off"
	PrivilegeMissing  = "privilege_missing"
	ReceiverFailed    = "receiver_failed"
)

// EnableAuthentication is the advice for a cluster whose authentication is off.
const EnableAuthentication = `turn authentication on with "CREATE ROLE admin SUPERUSER LOGIN PASSWORD '...'"; from then on every client must log in`

// Unauthorized is an object whose owner has lost a privilege that the object needs.
type Unauthorized struct {
	Kind, Name string
	Refusal    string // names the missing grant
}

// Delivery is a failed attempt to deliver an alert.
type Delivery struct{ Receiver, Alert, Error string }

func accessProblems(f Facts) []Problem {
	out := append(authentication(f), encryptionProblems(f.Nodes)...)
	for _, u := range f.Unauthorized {
		out = append(out, Problem{Name: PrivilegeMissing, Object: u.Name, Severity: Warning,
			Text:   fmt.Sprintf("the owner of %s %s lacks a privilege that it requires: %s", u.Kind, u.Name, u.Refusal),
			Advice: "grant the privilege, give the object another owner, or drop it; a source or sink stays paused until ALTER ... RESUME"})
	}
	for _, name := range f.Secretless {
		out = append(out, Problem{Name: ReceiverFailed, Object: name, Severity: Critical,
			Text:   fmt.Sprintf("receiver %s gets no notifications, because it was restored from a backup without its secret", name),
			Advice: "set the secret with CREATE OR REPLACE RECEIVER; alerts that still fire are then delivered"})
	}
	return append(out, deliveries(f.Deliveries)...)
}

func authentication(f Facts) []Problem {
	var exposed, encrypted []string
	for _, n := range f.Nodes {
		if n.Exposed {
			exposed = append(exposed, n.Name)
		}
		if n.RequiresTLS {
			encrypted = append(encrypted, n.Name)
		}
	}
	p := Problem{Name: AuthenticationOff, Severity: Warning, Advice: EnableAuthentication}
	switch {
	case f.Logins:
		return nil
	case len(exposed) > 0:
		p.Text = fmt.Sprintf("authentication is off, and other machines can reach %s: any client can read, change and drop everything", list(exposed))
	case len(encrypted) > 0:
		p.Text = fmt.Sprintf("authentication is off although TLS is required by %s: any client can read, change and drop everything", list(encrypted))
	default:
		return nil
	}
	return []Problem{p}
}

// deliveries reports each receiver once.
func deliveries(failed []Delivery) (out []Problem) {
	alerts, texts := map[string][]string{}, map[string]string{}
	byAlert := func(a, b Delivery) int {
		return cmp.Or(strings.Compare(a.Alert, b.Alert), strings.Compare(a.Error, b.Error))
	}
	for _, d := range slices.SortedFunc(slices.Values(failed), byAlert) {
		alerts[d.Receiver], texts[d.Receiver] = append(alerts[d.Receiver], d.Alert), cmp.Or(texts[d.Receiver], d.Error)
	}
	for receiver, names := range alerts {
		out = append(out, Problem{Name: ReceiverFailed, Object: receiver, Severity: Critical,
			Text:   fmt.Sprintf("receiver %s did not accept notifications of %s: %s", receiver, list(slices.Compact(names)), texts[receiver]),
			Advice: "fix the receiving system, or correct the URL or credentials with CREATE OR REPLACE RECEIVER; alerts that still fire are then delivered"})
	}
	return out
}
