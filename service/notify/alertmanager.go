package notify

import (
	"time"
)

// Alertmanager takes silence for an end, and may forget what it was told when it starts anew. These are Prometheus' own figures.
const (
	repeatEvery  = time.Minute
	firingLasts  = 4 * time.Minute  // so that three repetitions may be lost
	repeatEnded  = 15 * time.Minute // that something has ended
	batchAtMost  = 256              // alerts of a request
	alertsV2Path = "/api/v2/alerts"
)

// postableAlert is an alert as POST /api/v2/alerts takes it.
type postableAlert struct {
	Labels       map[string]string `json:"labels"`
	Annotations  map[string]string `json:"annotations"`
	StartsAt     time.Time         `json:"startsAt"`
	EndsAt       time.Time         `json:"endsAt"`
	GeneratorURL string            `json:"generatorURL,omitempty"`
}

// alertmanagerRequests tell an Alertmanager of every instance by name: it groups, and counts, by itself.
func alertmanagerRequests(e *Endpoint, n *Notice) []Request {
	var out []Request
	var batch []postableAlert
	flush := func() {
		if len(batch) > 0 {
			out = append(out, e.post("", alertsV2Path, batch))
			batch = nil
		}
	}
	for _, i := range n.Changes {
		a := postableAlert{
			Labels: n.Alert.labels(i.Instance), Annotations: i.annotations(), GeneratorURL: n.Alert.URL,
			StartsAt: i.Fired.UTC(), EndsAt: earlier(i.Resolved, n.At).UTC(), // clocks differ: an end that is to come is none
		}
		if i.State == Firing {
			a.EndsAt = n.At.Add(firingLasts).UTC()
		}
		if i.Attachment != nil {
			a.Annotations[attachmentField] = i.Attachment.text()
		}
		a.StartsAt = earlier(a.StartsAt, a.EndsAt) // else it is refused
		if batch = append(batch, a); len(batch) == batchAtMost {
			flush()
		}
	}
	flush()
	return out
}
