package pgwire

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

// Backend begins sessions. It may be called by any number of goroutines.
type Backend interface {
	// Begin returns a session for a client's greeting; what can't be set is told as a warning. An error turns the client away.
	Begin(g Greeting) (s Session, warnings []string, err error)
}

// Greeting is what a client says of itself.
type Greeting struct {
	User, Database string
	Who            access.Identity
	TLS            *tls.ConnectionState // nil: plaintext
	Settings       map[string]string
	ID             uint32 // the connection's number
	Client         Client
}

// Client is the connection as its session sees it. Its methods may be called by any goroutine, and don't wait.
type Client interface {
	// Notified says that Session.Notified has something to give.
	Notified()
	// Missed ends the connection: it can't get all notifications.
	Missed(why error)
	// Cancel cancels the running statement, if there is one.
	Cancel()
	// Terminate ends the connection on behalf of an administrator.
	Terminate()
}

// Notification is what NOTIFY has sent.
type Notification struct {
	Session          uint32 // the number of the connection that has sent it; 0: it is another node's, and this one has the same
	Channel, Payload string
}

// Session runs statements for one connection, one at a time. Errors are those of package fault.
type Session interface {
	State
	// Describe tells a statement's parameters, and its columns: nil for a statement without rows.
	Describe(ctx context.Context, st syntax.Statement, given []record.Type) (*compile.Description, error)
	// Execute runs a statement whose parameters are bound, and returns its tag.
	Execute(ctx context.Context, st syntax.Statement, out Output) (tag string, err error)
	// Followed says that other statements follow the next one before the client waits for the end. They may be one transaction then, until Settle;
	// Status stays 'I'.
	Followed()
	// Settle commits that transaction. If it fails, or a statement in it, or after Fail, nothing of it is done.
	Settle(ctx context.Context) error
	// Open begins a query or subscription. Run may be called once, at any later time, while the session does other things.
	Open(ctx context.Context, st syntax.Statement) (Run, error)
	// Into returns where COPY's rows go.
	Into(ctx context.Context, relation string, columns []string) (Target, error)
	// Began notes that a statement begins which the protocol runs itself, such as COPY or FETCH, and ended how it went. What is executed
	// in between is a part of it. st is nil for a text that is being parsed, which counts only if that fails.
	Began(st syntax.Statement) (ended func(error))
	// Notified returns the notifications that have come since it was called last; none while a transaction is open.
	Notified() []Notification
	// Listens tells whether there may ever be some.
	Listens() bool
	// Close ends the session and its transaction.
	Close()
}

// State is what the protocol tells of a session besides results.
type State interface {
	// Standing tells why its client may ask for nothing any more; nil: he may. It is asked with each message.
	Standing() error
	// Status is 'I' (idle), 'T' (in a transaction) or 'E' (in a failed one).
	Status() byte
	// Fail marks an open transaction as failed.
	Fail()
	// Setting returns a setting's value; ok is false for one that isn't there.
	Setting(name string) (value string, ok bool)
	// SettingChanges counts how often a setting has been set or reset.
	SettingChanges() uint64
	// Locale is what the client has set about times; nil: nothing.
	Locale() *record.Locale
	// IdleTimeout is how long a client may leave a transaction open without a word; 0: for ever.
	IdleTimeout() time.Duration
	// Discard is the session's part of DISCARD; what is syntax.Discard.What.
	Discard(ctx context.Context, what string) error
	// CatalogVersion returns a value that is equal to one it has returned before as long as no relation has changed since.
	CatalogVersion() any
	// UserType describes the values of an enum, a domain or an array of them.
	UserType(oid uint32) (record.Field, bool)
	// Parse splits a text into statements, which nobody may change. runs says that they are run as they are: they may have values for parameters that the text
	// hasn't. cut is told of each name of which only the beginning counts.
	Parse(text string, runs bool, cut func(name, left string)) ([]syntax.Statement, error)
	// Meaning is what names without a schema mean; nil: those in public.
	Meaning() syntax.Names
}

// Run gives a query's rows and returns its tag.
type Run func(ctx context.Context, out Output) (tag string, err error)

// Output takes a statement's rows. Deltas are only read during the call.
type Output interface {
	Schema(record.Schema) error
	Rows(*record.Delta) error
	// Progress says that a subscription has no more changes up to tick.
	Progress(tick ids.Tick) error
	// Notice is a warning about a statement that is done all the same.
	Notice(sqlState, message string) error
}

// Originated is what an Output may be besides: it hears before Schema of which relations' columns the rows have the values.
type Originated interface {
	Origins([]plan.Origin)
}

// Target takes the rows of COPY FROM.
type Target interface {
	// Columns are those that COPY's rows have, in order.
	Columns() record.Schema
	// Append adds rows, which it doesn't keep.
	Append(ctx context.Context, rows *record.Delta) error
	// Commit ends the statement. Outside a transaction, no row takes effect before it.
	Commit(context.Context) error
	// Close must be called last.
	Close() error
}
