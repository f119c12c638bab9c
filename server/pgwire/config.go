package pgwire

import (
	"crypto/tls"
	"time"

	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/sql/syntax"
)

// maxNamed bounds the prepared statements, portals and cursors of a connection, each.
const maxNamed = 1000

// Sizes of a connection's buffers, in bytes.
const (
	readBuffer  = 8 << 10
	writeBuffer = 32 << 10 // what is collected before it is sent
)

// Config is the settings of a Server.
type Config struct {
	FirstID uint32 // connections are numbered from the next number on

	MaxConnections    int           // of clients; more are told so (53300)
	MaxMessageBytes   int           // of a client's message
	MaxStatementBytes int           // of a text of SQL
	PortalBytes       int64         // of rows that the portals and cursors of a connection hold back, beyond a piece of each
	NamedBytes        int64         // of the texts and values of a connection's prepared statements and portals; as much again of rows that cursors keep to go back
	GreetingTimeout   time.Duration // until a client has said what it wants, and has logged in
	WriteTimeout      time.Duration // how long a client may take nothing of what is sent to it

	TLS        *tls.Config                      // with which clients may speak TLS; nil: they can't
	RequireTLS bool                             // clients that don't are refused, but for their cancel requests
	Role       func(tls.ConnectionState) string // the role that a client's certificate is for; empty: none. nil: certificates tell nothing

	Chores *chores.Clock // may be nil
}

// DefaultConfig returns the settings for one machine.
func DefaultConfig() Config {
	return Config{
		MaxConnections: 10_000, MaxMessageBytes: 16 << 20, MaxStatementBytes: syntax.MaxTextBytes, PortalBytes: 1 << 20, NamedBytes: 32 << 20,
		GreetingTimeout: 10 * time.Second, WriteTimeout: 5 * time.Minute,
	}
}
