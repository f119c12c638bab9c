package notify

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"
)

// The types of receivers.
const (
	Alertmanager = "alertmanager"
	Webhook      = "webhook"
	PagerDuty    = "pagerduty"
	Slack        = "slack"
)

// The options of receivers.
const (
	OptionUser       = "user"
	OptionPassword   = "password"
	OptionToken      = "token"       // of the Authorization header, after Bearer
	OptionSecret     = "secret"      // of a webhook: the key of the HMAC
	OptionRoutingKey = "routing_key" // of PagerDuty: the integration's
)

// Receiver is whom to tell, as CREATE RECEIVER made it.
type Receiver struct {
	Name    string
	Type    string
	URLs    []string
	Options map[string]string
}

// Endpoint is one address of a receiver. Each is told by itself: one that is down holds no other up.
type Endpoint struct {
	Receiver
	URL string
	// ID tells it from the receiver's others and from what the receiver was before, and gives away no secret.
	ID string
}

// Endpoints are all addresses of a receiver.
func (r Receiver) Endpoints() []Endpoint {
	out := make([]Endpoint, len(r.URLs))
	for i, u := range r.URLs {
		out[i] = Endpoint{Receiver: r, URL: u, ID: digest(r.Type + "\x00" + u + "\x00" + r.Options[OptionRoutingKey])[:16]}
	}
	return out
}

// repeats tells whether the endpoint takes silence for an end, so that what fires has to be repeated, and groups by itself.
func (e *Endpoint) repeats() bool { return e.Type == Alertmanager }

// Request is what an endpoint is sent.
type Request struct {
	Key    string // names it within its message, so that what was taken isn't sent again with the rest; empty: it may be
	URL    string
	Header http.Header
	Body   []byte
}

// Notice is one message before it has the form that its receiver wants.
type Notice struct {
	Alert *Alert
	ID    string // the same each time that the message is sent
	At    time.Time
	// Changes are what the message is about, what begins first; Firing, what the receiver was told before and fires still.
	Changes []Change
	Firing  []*Instance
	Over    []string // names of incidents for many instances, of which the last one has ended
}

// Change is an instance that has begun to fire, or has ended.
type Change struct {
	*Instance
	Incident string // the name that it is told under
	Counted  bool   // it shares that with others, as there were too many for each to have its own

	Attachment *Attachment // nil unless it fires and the alert asks for records
}

// ticks are those in which the changes have come, each once.
func (n *Notice) ticks() (out []uint64) {
	for _, c := range n.Changes[:min(len(n.Changes), maxNamed)] {
		if c.Tick > 0 && !slices.Contains(out, c.Tick) {
			out = append(out, c.Tick)
		}
	}
	return out
}

// Requests are what makes an endpoint know of a notice, in their order.
func (e *Endpoint) Requests(n *Notice) []Request {
	switch e.Type {
	case Alertmanager:
		return alertmanagerRequests(e, n)
	case PagerDuty:
		return pagerDutyRequests(e, n)
	case Slack:
		return []Request{slackRequest(e, n)}
	}
	return []Request{webhookRequest(e, n)}
}

// post is a request with a JSON body.
func (e *Endpoint) post(key, path string, body any) Request {
	var text bytes.Buffer
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false) // it is no page; receivers that show the text raw would show <
	if err := enc.Encode(body); err != nil {
		panic("notify: could not encode a message: " + err.Error())
	}
	r := Request{Key: key, URL: join(e.URL, path), Header: http.Header{"Content-Type": {"application/json"}}, Body: bytes.TrimSpace(text.Bytes())}
	if token := e.Options[OptionToken]; token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	} else if user, password := e.Options[OptionUser], e.Options[OptionPassword]; user+password != "" {
		r.Header.Set("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user+":"+password)))
	}
	return r
}

// join adds a path to a URL that may have a query.
func join(url, path string) string {
	if path == "" {
		return url
	}
	base, query, asks := strings.Cut(url, "?")
	base = strings.TrimSuffix(base, "/")
	if !strings.HasSuffix(base, path) {
		base += path
	}
	if asks {
		base += "?" + query
	}
	return base
}

func digest(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:16])
}

func status(i *Instance) string {
	if i.State == Firing {
		return "firing"
	}
	return "resolved"
}
