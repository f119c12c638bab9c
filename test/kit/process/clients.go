package process

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
)

// The clients of this file fail the test if they cannot be created, and are closed when it ends.

// Session is one connection by PostgreSQL's protocol.
type Session struct {
	*pgconn.PgConn
	Statements
	Notices []*pgconn.Notice // received since the last method of Statements began
}

// Connect opens a session.
func Connect(t testing.TB, url string) *Session {
	t.Helper()
	s := &Session{}
	s.Statements = Statements{t, func(sql string) (*pgconn.Result, error) {
		s.Notices = nil
		return lastResult(s.PgConn, sql)
	}}
	config, err := pgconn.ParseConfig(url)
	if err == nil {
		config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { s.Notices = append(s.Notices, n) }
		s.PgConn, err = pgconn.ConnectConfig(t.Context(), config)
	}
	if err != nil {
		t.Fatal(err)
	}
	// Closing the socket is safe while another goroutine still waits for a statement.
	t.Cleanup(func() { s.Conn().Close() })
	return s
}

// Pgx connects with the pgx driver, which prepares statements and uses the binary format.
func Pgx(t testing.TB, url string) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}

// Dial connects the Go client to the gRPC addresses of nodes.
func Dial(t testing.TB, addresses []string, options ...client.Option) *client.Client {
	t.Helper()
	c, err := client.Dial(t.Context(), addresses, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// Kafka returns a franz-go client.
func Kafka(t testing.TB, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}
