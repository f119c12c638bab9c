package activity

import (
	"sync"
	"time"

	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// maxBackends bounds the connections that one node reports, so that the response fits into a message.
	maxBackends = 4000
	// maxKeptText is the size of a statement above which a connection forgets it when it ends, in bytes.
	maxKeptText = 8 << 10
)

// Connection is the protocol's side of a Backend. Any goroutine may call its methods, which do not wait.
type Connection interface {
	// Cancel cancels the statement that is running, if any.
	Cancel()
	// Terminate closes the connection.
	Terminate()
}

// Backend is a connection of the PostgreSQL protocol, as pg_stat_activity lists it. Its methods do nothing if it is nil.
type Backend struct {
	tracker    *Tracker
	pid        uint32
	database   string
	connection Connection
	connected  time.Time

	mu          sync.Mutex
	client      Client
	state       string
	last        syntax.Statement
	transaction time.Time // zero outside a transaction
	statement   time.Time
	changed     time.Time
}

// Connect lists a connection until Backend.Close is called.
func (t *Tracker) Connect(pid uint32, database string, client Client, connection Connection) *Backend {
	now := time.Now()
	b := &Backend{tracker: t, pid: pid, database: database, connection: connection, connected: now, client: client, state: "idle", changed: now}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.backends[pid] = b
	return b
}

// Close removes the connection from the list.
func (b *Backend) Close() {
	if b == nil {
		return
	}
	b.tracker.mu.Lock()
	defer b.tracker.mu.Unlock()
	delete(b.tracker.backends, b.pid)
}

// Began records the start of a statement.
func (b *Backend) Began(st syntax.Statement, at time.Time) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.state, b.last, b.statement, b.changed = "active", st, at, at
	if b.transaction.IsZero() {
		b.transaction = at
	}
}

// Idle records that no statement is running. status is the state of the transaction, as the protocol reports it.
func (b *Backend) Idle(status byte, application string) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.changed, b.client.Application = time.Now(), application
	switch status {
	case 'T':
		b.state = "idle in transaction"
	case 'E':
		b.state = "idle in transaction (aborted)"
	default:
		b.state, b.transaction = "idle", time.Time{}
	}
	if b.last != nil && syntax.WrittenLength(b.last) > maxKeptText {
		b.last = nil
	}
}

func (t *Tracker) signal(pid uint32, terminate bool) bool {
	t.mu.Lock()
	b := t.backends[pid]
	t.mu.Unlock()
	switch {
	case b == nil:
		return false
	case terminate:
		b.connection.Terminate()
	default:
		b.connection.Cancel()
	}
	return true
}

func (t *Tracker) listBackends(req *internalv1.StatementsRequest) *internalv1.StatementsResponse {
	var selected []*Backend
	t.mu.Lock()
	for _, b := range t.backends {
		if req.Pid == 0 || req.Pid == b.pid {
			selected = append(selected, b)
		}
	}
	t.mu.Unlock()
	out := &internalv1.StatementsResponse{Omitted: uint64(max(0, len(selected)-maxBackends))}
	for _, b := range selected[:min(len(selected), maxBackends)] {
		out.Backends = append(out.Backends, b.describe(req))
	}
	return out
}

// describe reports what PostgreSQL would: everybody sees who is connected, but not what the others are doing.
func (b *Backend) describe(req *internalv1.StatementsRequest) *internalv1.Backend {
	b.mu.Lock()
	defer b.mu.Unlock()
	who := b.client.Who
	out := &internalv1.Backend{Pid: b.pid, RoleId: who.Role, Role: shorten(who.Name), Database: shorten(b.database), Application: shorten(b.client.Application)}
	if !owns(req, who.Role) && !req.Monitor {
		return out
	}
	micros := func(t time.Time) int64 {
		if t.IsZero() {
			return 0
		}
		return t.UnixMicro()
	}
	out.Address, out.State = who.From, b.state
	out.ConnectedUs, out.TransactionUs, out.StatementUs, out.ChangedUs = micros(b.connected), micros(b.transaction), micros(b.statement), micros(b.changed)
	if b.last != nil {
		out.Text = shorten(syntax.Redacted(b.last, owns(req, who.Role)))
	}
	return out
}
