package web

import (
	"bytes"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// Item is a change, made ready to be sent with others.
type Item struct {
	ID   connect.ChangeID
	Name string // where the receiver is to know it
	Body []byte
}

// Join concatenates the bodies of items.
func Join(items []Item) (body []byte) {
	for _, item := range items {
		body = append(body, item.Body...)
	}
	return body
}

// Delivery sends the items of one commit, and finds those that the server refuses. Its methods are safe for concurrent use if its functions are.
type Delivery struct {
	connect.Refusals
	// Post makes one request. It may add refusals, and may reorder the items.
	Post func(items []Item) error
	// Confirm is called for each item that the server has stored.
	Confirm func(connect.ChangeID)
	// Pace limits the size of requests.
	Pace *connect.Pace
	// Probes allows a request without items. If the server refuses it with the same answer, the items are not the cause.
	Probes bool

	probe    sync.Once
	baseline error // the result of that request
}

// Send sends items in as few requests as the server's speed allows. A request that is refused is repeated in halves, until it is known which items the server
// refuses. An item may therefore be sent several times.
func (d *Delivery) Send(items []Item) error {
	for len(items) > 0 {
		n := d.Pace.Limit(len(items))
		if err := d.request(items[:n]); err != nil {
			return err
		}
		items = items[n:]
	}
	return nil
}

func (d *Delivery) request(items []Item) error {
	began := time.Now()
	err := d.Post(items)
	var refusal *Refusal
	if err == nil || errors.As(err, &refusal) {
		d.Pace.Observe(len(items), time.Since(began))
	}
	switch {
	case err == nil:
		d.Stored(items...)
		return nil
	case errors.As(err, new(tooSlow)) && len(items) > 1:
		d.Pace.TimedOut(len(items))
	case refusal == nil, connect.IsOutage(err), slices.Contains(requestErrors, refusal.Status):
		return err
	case d.refusesEverything(refusal):
		return fault.New(fault.Invalid, "every request is rejected, whatever its rows: %v; check the options of the connection", err)
	case len(items) == 1 || refusal.All:
		for _, item := range items {
			d.Add(item.ID, err)
		}
		return nil
	}
	half := len(items) / 2
	if err := d.Send(items[:half]); err != nil {
		return err
	}
	return d.Send(items[half:])
}

// Stored confirms the items that are not refused. The others are confirmed once they are dead letters.
func (d *Delivery) Stored(items ...Item) {
	for _, item := range items {
		if !d.Has(item.ID) {
			d.Confirm(item.ID)
		}
	}
}

// requestErrors are the statuses that concern the address or the headers of a request, and never its items.
var requestErrors = []int{
	http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusGone, http.StatusNotImplemented, http.StatusLengthRequired, http.StatusRequestURITooLong,
	http.StatusUnsupportedMediaType, http.StatusMisdirectedRequest, http.StatusUpgradeRequired, http.StatusRequestHeaderFieldsTooLarge,
}

func (d *Delivery) refusesEverything(r *Refusal) bool {
	if !d.Probes || r.All || len(r.Body) == 0 {
		return false
	}
	d.probe.Do(func() { d.baseline = d.Post(nil) })
	var empty *Refusal
	return errors.As(d.baseline, &empty) && empty.Status == r.Status && bytes.Equal(empty.Body, r.Body)
}
