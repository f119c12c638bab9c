package notify

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strconv"
	"time"
)

// Headers of a webhook's requests.
const (
	headerKey       = "Idempotency-Key"
	headerSignature = "X-Millrace-Signature" // sha256= and the HMAC-SHA256 of the body in hex, where the receiver has a secret
)

// webhookBody is what Alertmanager sends to webhooks (version 4), so that what was made for it works.
type webhookBody struct {
	Version           string            `json:"version"`
	GroupKey          string            `json:"groupKey"`
	TruncatedAlerts   int               `json:"truncatedAlerts"`
	Status            string            `json:"status"`
	Receiver          string            `json:"receiver"`
	GroupLabels       map[string]string `json:"groupLabels"`
	CommonLabels      map[string]string `json:"commonLabels"`
	CommonAnnotations map[string]string `json:"commonAnnotations"`
	ExternalURL       string            `json:"externalURL"`
	Alerts            []webhookAlert    `json:"alerts"`
}

type webhookAlert struct {
	Status       string            `json:"status"`
	Labels       map[string]string `json:"labels"`
	Annotations  map[string]string `json:"annotations"`
	StartsAt     time.Time         `json:"startsAt"`
	EndsAt       time.Time         `json:"endsAt"` // the year 1 while it fires
	GeneratorURL string            `json:"generatorURL"`
	Fingerprint  string            `json:"fingerprint"`
	Trace        *Attachment       `json:"trace,omitempty"` // not in Alertmanager's format
}

// webhookRequest has what has changed, and what fires besides: receivers take a message without anything that fires for the end of
// the whole group.
func webhookRequest(e *Endpoint, n *Notice) Request {
	body := webhookBody{
		Version: "4", Status: "resolved", Receiver: e.Name, ExternalURL: n.Alert.Home,
		GroupKey: fmt.Sprintf("{}:{alertname=%s}", strconv.Quote(n.Alert.Name)), GroupLabels: map[string]string{"alertname": n.Alert.Name},
		Alerts: []webhookAlert{},
	}
	all := make([]*Instance, 0, len(n.Changes)+len(n.Firing))
	for _, c := range n.Changes {
		all = append(all, c.Instance)
	}
	for at, i := range append(all, n.Firing...) {
		if i.State == Firing {
			body.Status = "firing"
		}
		if at >= maxNamed {
			body.TruncatedAlerts++
			continue
		}
		a := webhookAlert{
			Status: status(i), Labels: n.Alert.labels(i), Annotations: i.annotations(), StartsAt: i.Fired.UTC(), GeneratorURL: n.Alert.URL,
		}
		if a.Fingerprint = fingerprint(a.Labels); i.State != Firing {
			a.EndsAt = i.Resolved.UTC()
		}
		if at < len(n.Changes) {
			a.Trace = n.Changes[at].Attachment
		}
		body.Alerts = append(body.Alerts, a)
	}
	body.CommonLabels = common(body.Alerts, func(a webhookAlert) map[string]string { return a.Labels })
	body.CommonAnnotations = common(body.Alerts, func(a webhookAlert) map[string]string { return a.Annotations })
	r := e.post(n.ID, "", body)
	r.Header.Set(headerKey, n.ID)
	if secret := e.Options[OptionSecret]; secret != "" {
		mac := hmac.New(sha256.New, []byte(secret))
		mac.Write(r.Body)
		r.Header.Set(headerSignature, "sha256="+hex.EncodeToString(mac.Sum(nil)))
	}
	return r
}

// common are the pairs that all alerts have.
func common(alerts []webhookAlert, of func(webhookAlert) map[string]string) map[string]string {
	if len(alerts) == 0 {
		return map[string]string{}
	}
	out := maps.Clone(of(alerts[0]))
	for _, a := range alerts[1:] {
		maps.DeleteFunc(out, func(name, value string) bool {
			other, ok := of(a)[name]
			return !ok || other != value
		})
	}
	return out
}

// fingerprint identifies labels as Prometheus does: FNV-1a of their names and values, each with 0xFF behind it.
func fingerprint(labels map[string]string) string {
	h := fnv.New64a()
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		for _, s := range []string{name, labels[name]} {
			h.Write([]byte(s))
			h.Write([]byte{0xFF})
		}
	}
	return fmt.Sprintf("%016x", h.Sum64())
}
