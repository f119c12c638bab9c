package audit

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/internaltable"
)

// logEntry is a record of the stream.
type logEntry struct {
	At      string `json:"at"`
	Node    string `json:"node,omitempty"` // empty for a change of the catalog
	Role    string `json:"role"`
	Address string `json:"address,omitempty"`
	Action  string `json:"action"`
	Object  string `json:"object,omitempty"`
	Outcome string `json:"outcome"`
	Times   int    `json:"times"` // identical events within a second
}

// outcomeOK is the outcome of a successful action.
const outcomeOK = "ok"

func auditTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000000Z") }

func (e logEntry) json() []byte {
	b, err := json.Marshal(e)
	if err != nil {
		panic(err) // strings and an integer always encode
	}
	return b
}

// Deps is what a Log needs.
type Deps struct {
	Node    string // this node's name
	Applied *catalogcache.Applied
	Chores  *chores.Clock
	Logger  *slog.Logger
}

// Log is a node's writer of the audit log. It records nothing while authentication is off.
type Log struct {
	Deps
	queue queue
}

// New returns a Log. Events are queued until Run appends them.
func New(d Deps) *Log { return &Log{Deps: d} }

// Record queues an event. It does not block.
func (l *Log) Record(e access.Event) {
	if l.Applied.Policy().Open() {
		return
	}
	l.queue.add(logEntry{Node: l.Node, Role: e.Who.Label(), Address: hostOf(e.Who.From), Action: e.Action, Object: e.Object, Outcome: e.Outcome}, time.Now())
}

// Read records that a client was allowed to read a relation, if its reads are audited.
func (l *Log) Read(who access.Identity, relation string) {
	if audited := l.Applied.Policy().Audited(relation); audited != "" && who.How != access.ByNode {
		l.Succeeded(who, actionRead, audited)
	}
}

// Refused records err if it is a denial. If object is empty, the object that the error names is used.
func (l *Log) Refused(who access.Identity, action, object string, err error) {
	if fault.KindOf(err) == fault.Denied {
		l.Record(access.Event{Who: who, Action: action, Object: cmp.Or(object, deniedOn(err)), Outcome: err.Error()})
	}
}

func deniedOn(err error) string {
	var e *fault.Error
	if errors.As(err, &e) {
		return e.On
	}
	return ""
}

// Succeeded records an administrative action that is not a change of the catalog.
func (l *Log) Succeeded(who access.Identity, action, object string) {
	l.Record(access.Event{Who: who, Action: action, Object: object, Outcome: outcomeOK})
}

const (
	// auditBatch is the number of entries per append.
	auditBatch = 500
	// maxAuditWaiting bounds the entries that wait while the stream is unavailable. Beyond it they are written to the node's log instead.
	maxAuditWaiting = 20 * auditBatch
)

// Run appends the queued events until ctx ends, and creates the stream once authentication is on. Events wait while the stream is unavailable.
// The tables are an argument because they are written through the append path, which reports its denials to the Log.
func (l *Log) Run(ctx context.Context, tables *systable.Store) error {
	ctx = access.WithNode(ctx)
	every := l.Chores.Every(auditEvery)
	defer every.Stop()
	stream := systable.Of[logEntry](tables, internaltable.Audit)
	var waiting []logEntry
	for last := false; !last; {
		select {
		case <-every.C:
		case <-ctx.Done(): // the remaining events are written to the node's log
			last = true
		}
		c := l.Applied.Snapshot()
		if c == nil || c.Policy.Open() {
			continue
		}
		waiting = append(waiting, l.queue.take(time.Now(), last)...)
		err := createStream(ctx, tables)
		for err == nil && len(waiting) > 0 {
			some := waiting[:min(len(waiting), auditBatch)]
			if err = stream.Append(ctx, some...); err == nil {
				waiting = waiting[len(some):]
			}
		}
		if err == nil || !last && fault.Retryable(err) && len(waiting) <= maxAuditWaiting {
			continue
		}
		for _, e := range waiting {
			l.Logger.Warn("cannot write an event to the audit log", "err", err, "at", e.At, "role", e.Role, "address", e.Address, "action", e.Action, "object", e.Object, "outcome", e.Outcome, "times", e.Times)
		}
		waiting = nil
	}
	return nil
}

// createStream creates the stream if it is missing.
func createStream(ctx context.Context, tables *systable.Store) error {
	there, err := tables.Exists(ctx, internaltable.Audit)
	if err != nil || there {
		return err
	}
	return tables.Create(ctx, internaltable.Audit)
}

// hostOf removes the port from an address, since it differs for each connection.
func hostOf(address string) string {
	if i := strings.LastIndexByte(address, ':'); i > 0 {
		return strings.Trim(address[:i], "[]")
	}
	return address
}
