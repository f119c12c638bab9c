package notify

import (
	"fmt"
	"time"
)

// pagerDutyEvent is an event of PagerDuty's Events API v2.
type pagerDutyEvent struct {
	RoutingKey string            `json:"routing_key"`
	Action     string            `json:"event_action"` // trigger or resolve
	DedupKey   string            `json:"dedup_key"`    // of an incident; 255 characters at most
	Client     string            `json:"client,omitempty"`
	ClientURL  string            `json:"client_url,omitempty"`
	Payload    *pagerDutyPayload `json:"payload,omitempty"` // of a trigger
}

type pagerDutyPayload struct {
	Summary   string         `json:"summary"` // 1024 characters at most
	Source    string         `json:"source"`
	Severity  string         `json:"severity"` // critical, error, warning or info
	Timestamp time.Time      `json:"timestamp"`
	Class     string         `json:"class,omitempty"`
	Details   map[string]any `json:"custom_details,omitempty"`
}

// pagerDutyRequests open and close an incident for each instance by name, and one for all that are only counted.
func pagerDutyRequests(e *Endpoint, n *Notice) []Request {
	var out []Request
	event := func(key string, payload *pagerDutyPayload) {
		ev := pagerDutyEvent{RoutingKey: e.Options[OptionRoutingKey], Action: "resolve", DedupKey: key}
		if payload != nil {
			ev.Action, ev.Payload, ev.Client, ev.ClientURL = "trigger", payload, "Millrace", n.Alert.URL
		}
		out = append(out, e.post(ev.Action+" "+key, "", ev))
	}
	counted, shared := 0, ""
	for _, i := range n.Changes {
		switch {
		case i.Counted && i.State == Firing:
			counted, shared = counted+1, i.Incident
			continue
		case i.Counted:
			continue // see Over
		case i.State != Firing:
			event(i.Incident, nil)
			continue
		}
		p := n.pagerDutyPayload(n.Alert.line(i.Instance), n.Alert.labels(i.Instance)["severity"])
		p.Timestamp, p.Details = i.Fired.UTC(), map[string]any{}
		for name, value := range i.annotations() {
			p.Details[name] = value
		}
		delete(p.Details, "summary")
		for name, value := range n.Alert.labels(i.Instance) {
			p.Details[name] = value
		}
		if i.Attachment != nil {
			p.Details[attachmentField] = i.Attachment
		}
		event(i.Incident, p)
	}
	if counted > 0 {
		p := n.pagerDutyPayload(fmt.Sprintf("%s: %d more instances are firing", n.Alert.Name, counted), n.Alert.Severity)
		p.Timestamp = n.At.UTC()
		event(shared, p)
	}
	for _, key := range n.Over {
		event(key, nil)
	}
	return out
}

func (n *Notice) pagerDutyPayload(summary, severity string) *pagerDutyPayload {
	p := &pagerDutyPayload{Summary: cut(summary, 1024), Source: "Millrace", Severity: severity, Class: n.Alert.Name}
	switch p.Severity {
	case "critical", "error", "warning", "info":
	default:
		p.Severity = "warning"
	}
	return p
}
