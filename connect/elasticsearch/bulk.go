package elasticsearch

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/web"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
)

// A request has up to requestRows documents and about requestBytes bytes, or one document that is larger.
const (
	requestRows  = 5000
	requestBytes = 5 << 20
)

// bulk collects operations and sends them with the bulk API.
type bulk struct {
	*sink
	delivery web.Delivery
	items    []web.Item
	size     int
}

// busyAttempts is the number of consecutive responses without a stored document after which the index counts as unavailable.
const busyAttempts = 6

func (s *sink) newBulk(ctx context.Context, c *connect.Commit) *bulk {
	b := &bulk{sink: s}
	b.delivery = web.Delivery{Confirm: c.Confirm, Pace: &s.pace, Probes: true, Post: func(items []web.Item) error { return b.post(ctx, items) }}
	return b
}

// Write implements connect.Sink.
func (s *sink) Write(ctx context.Context, c *connect.Commit) error {
	b := s.newBulk(ctx, c)
	for change, err := range c.Pending() {
		if err != nil {
			return err
		}
		id, err := s.documentID(change)
		if err != nil {
			b.delivery.Add(change.ID(), err)
			continue
		}
		// The lower version lets a row win against the deletion of another spelling of its key, in any order.
		lines := operation("delete", id, c.Tick-1)
		if !change.Delete {
			lines = append(connect.AppendJSON(operation("index", id, c.Tick), s.spec.Columns, change.Row), '\n')
		}
		if err := b.add(ctx, change.ID(), lines); err != nil {
			return err
		}
	}
	if err := b.send(ctx); err != nil {
		return err
	}
	// Rows without a key are never deleted, but they get new IDs when they are rewritten.
	if c.Whole && (len(s.spec.Key) > 0 || c.Previous != 0 || s.spec.Epoch > 1) {
		if err := s.deleteOthers(ctx, c); err != nil {
			return err
		}
	}
	return b.delivery.Report(c)
}

// deleteOthers deletes the sink's documents that a Whole commit did not write.
func (s *sink) deleteOthers(ctx context.Context, c *connect.Commit) (err error) {
	ours := func(h hit) bool { return h.Version >= max(firstTick, s.spec.Created) }
	if len(s.spec.Key) == 0 {
		ours = func(h hit) bool { return strings.HasPrefix(h.ID, s.spec.ID+"/") }
	} else if err := s.exclusive(ctx); err != nil {
		if shared := new(connect.OptionError); errors.As(err, &shared) && c.Previous == 0 {
			return nil // the documents of the two sinks are indistinguishable
		}
		return err
	}
	if c.Resync {
		if ours, err = s.listed(ctx); err != nil {
			return err
		}
	}
	b := s.newBulk(ctx, c)
	err = s.scan(ctx, func(h hit) error {
		if h.Version >= c.Tick || !ours(h) {
			return nil
		}
		return b.add(ctx, connect.ChangeID{}, operation("delete", h.ID, c.Tick))
	})
	if err == nil {
		err = b.send(ctx)
	}
	if err == nil && b.delivery.Any() {
		return fault.New(fault.Invalid, "the index %s rejected the deletion of old documents", s.path[1:])
	}
	return err
}

// operation returns the line before a document, or the only line of a deletion.
func operation(kind, id string, version uint64) []byte {
	line := connect.AppendJSONText([]byte(`{"`+kind+`":{"_id":`), id)
	line = strconv.AppendUint(append(line, `,"version":`...), version, 10)
	return append(line, `,"version_type":"external_gte"}}`+"\n"...)
}

// add appends an operation, and sends the request when it is full.
func (b *bulk) add(ctx context.Context, id connect.ChangeID, lines []byte) error {
	b.items = append(b.items, web.Item{ID: id, Body: lines})
	if b.size += len(lines); len(b.items) < requestRows && b.size < requestBytes {
		return nil
	}
	return b.send(ctx)
}

// send sends the collected operations, and records the documents that are refused.
func (b *bulk) send(ctx context.Context) error {
	if !b.ready && len(b.items) > 0 {
		if err := b.prepare(ctx); err != nil {
			return err
		}
		b.ready = true
	}
	err := b.delivery.Send(b.items)
	b.items, b.size = b.items[:0], 0
	return err
}

// post makes one request, and repeats the operations for which the index had no capacity.
func (b *bulk) post(ctx context.Context, items []web.Item) error {
	for attempt := 1; ; attempt++ {
		data, err := b.client.Send(ctx, "POST", b.path+"/_bulk", http.Header{"Content-Type": {"application/x-ndjson"}}, web.Join(items))
		if refusal := new(web.Refusal); errors.As(err, &refusal) && concernsIndex(string(refusal.Body)) {
			return fault.New(fault.Invalid, "the index accepts no documents: %v", err)
		}
		if err != nil {
			return err
		}
		busy, err := b.read(data, items)
		if len(busy) < len(items) {
			attempt = 1
		}
		if items = busy; len(busy) == 0 || attempt == busyAttempts {
			return err
		}
		if err := retry.Pause(ctx, retry.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second}.Delay(attempt)); err != nil {
			return err
		}
	}
}

// answer is the response of the bulk API.
type answer struct {
	Errors bool
	Items  []map[string]struct {
		Status int
		Error  problem
	}
}

type problem struct {
	Type, Reason string
	Cause        *problem `json:"caused_by"`
}

func (p *problem) String() string {
	text := p.Type + ": " + p.Reason
	if p.Cause != nil {
		text += " (" + p.Cause.String() + ")"
	}
	return text
}

// indexErrors are parts of errors that have status 400 but that every document would get. They stop the sink instead of turning all rows into dead letters.
var indexErrors = []string{
	"index_closed_exception", "invalid_index_name_exception", "routing_missing_exception", "cluster_block_exception", "security_exception",
	"no write index is defined", "allowed in data streams", "pipeline with id", "this action would add",
}

func concernsIndex(text string) bool {
	return slices.ContainsFunc(indexErrors, func(part string) bool { return strings.Contains(text, part) })
}

// read records the documents that a response confirms or refuses. It returns those for which the index had no capacity, with the reason.
func (b *bulk) read(data []byte, items []web.Item) (busy []web.Item, err error) {
	var a answer
	if err := json.Unmarshal(data, &a); err != nil {
		return nil, fault.Wrap(fault.Invalid, err, "the response is not from Elasticsearch or OpenSearch")
	}
	if len(a.Items) != len(items) {
		return nil, fault.New(fault.Invalid, "the server returned %d results for %d documents", len(a.Items), len(items))
	}
	for i, item := range a.Items {
		for kind, result := range item {
			// The errors of parsers quote the document, so they may contain any text.
			parsing := strings.HasSuffix(result.Error.Type, "parsing_exception")
			switch status := result.Status; {
			case status < 300:
			case status == http.StatusConflict && !foreignVersion(result.Error.Reason): // a later commit has written it
			case status == http.StatusNotFound && kind == "delete" && result.Error.Type == "":
			case status == http.StatusTooManyRequests, status >= 500 && !parsing:
				busy, err = append(busy, items[i]), fault.New(fault.Unavailable, "the index is temporarily unavailable: %s", &result.Error)
				continue
			case status == http.StatusNotFound, status == http.StatusForbidden, status == http.StatusUnauthorized, !parsing && concernsIndex(result.Error.String()):
				return nil, fault.New(fault.Invalid, "the index accepts no documents: %s", &result.Error)
			default:
				b.delivery.Add(items[i].ID, fault.New(fault.Invalid, "%s", &result.Error))
			}
			b.delivery.Stored(items[i])
		}
	}
	return busy, err
}

var currentVersion = regexp.MustCompile(`current version \[(\d+)\] is higher[^\[]*\[\d+\]$`)

// foreignVersion reports whether a version conflict is with a version that no commit has written, such as a time in nanoseconds.
func foreignVersion(reason string) bool {
	match := currentVersion.FindStringSubmatch(reason)
	if match == nil {
		return false
	}
	version, _ := strconv.ParseUint(match[1], 10, 64) // the largest value if it is out of range
	return future(version)
}

// future reports whether a version is too large to be a tick, even with badly set clocks.
func future(version uint64) bool { return version > uint64(time.Now().Add(24*time.Hour).UnixMicro()) }
