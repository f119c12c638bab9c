package redis

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

const (
	// loginPatience is how long a login may take, and patience how long the server may then take for an answer: it may have much to write.
	loginPatience, patience = 10 * time.Second, 30 * time.Second
	// idle is how long a connection may be unused before a new one takes its place. Servers and what stands before them end idle ones.
	idle = 20 * time.Second
)

// client is one connection at a time. Its methods are called by one goroutine at a time.
type client struct {
	redis.Conn
	wire *wire // below Conn, to end it from elsewhere
	used time.Time
	dial func(context.Context, *client) error
}

// wire is a connection on which any data from the server counts as progress, and extends the time for the rest of the replies.
type wire struct {
	net.Conn
	ctx context.Context // of the current calls
}

func (w *wire) Read(p []byte) (int, error) {
	n, err := w.Conn.Read(p)
	if err == nil {
		connect.Advanced(w.ctx)
		err = w.SetReadDeadline(time.Now().Add(patience))
	}
	return n, err
}

func dial(ctx context.Context, o connect.Options, name string) (*client, error) {
	servers, err := connect.ParseServers(o, connect.Scheme{Name: "redis", Port: "6379"}, connect.Scheme{Name: "rediss", Port: "6379", TLS: true})
	if err != nil {
		return nil, err
	}
	c := &client{dial: func(ctx context.Context, c *client) error {
		conn, err := connect.DialAny(ctx, servers, loginPatience, func(ctx context.Context, server *connect.Server) (redis.Conn, error) {
			return c.login(ctx, server, name, len(servers) > 1)
		})
		if err == nil {
			c.Conn, c.used = conn, time.Now()
		}
		return err
	}}
	return c, c.dial(ctx, c)
}

// login connects to one server. With primaryOnly, a replica counts as unavailable.
func (c *client) login(ctx context.Context, server *connect.Server, name string, primaryOnly bool) (redis.Conn, error) {
	path := strings.Trim(server.URL.Path, "/")
	db, err := strconv.Atoi(cmp.Or(path, "0"))
	if err != nil || db < 0 {
		return nil, &connect.OptionError{Option: "url", Message: `the url ends with "` + path + `", which is not a database number`, Hint: "write redis://" + server.URL.Host + "/0"}
	}
	conn, err := redis.DialContext(ctx, "tcp", server.URL.Host,
		redis.DialContextFunc(func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := (&net.Dialer{}).DialContext(ctx, network, addr)
			c.wire = &wire{Conn: conn, ctx: ctx}
			return c.wire, err
		}),
		redis.DialUseTLS(server.TLS != nil), redis.DialTLSConfig(server.TLS), redis.DialUsername(server.User), redis.DialPassword(server.Password),
		redis.DialDatabase(db), redis.DialClientName("millrace-"+strings.Map(word, name)), redis.DialReadTimeout(patience), redis.DialWriteTimeout(patience),
	)
	if err != nil {
		return nil, explain(err, "Redis at "+server.URL.Host)
	}
	// Only a command reveals that the server requires a password.
	if _, err = redis.DoContext(conn, ctx, "PING"); err == nil && primaryOnly {
		var info string
		if info, err = redis.String(redis.DoContext(conn, ctx, "INFO", "replication")); err == nil && !strings.Contains(info, "role:master") {
			err = fault.New(fault.Unavailable, "Redis at %s is a replica", server.URL.Host)
		}
	}
	if err != nil {
		_ = conn.Close()
	}
	return conn, explain(err, "Redis at "+server.URL.Host)
}

// word makes the name of a client, which has no blanks.
func word(r rune) rune {
	if r <= ' ' || r > '~' {
		return '-'
	}
	return r
}

// use makes the connection ready for a few calls, until done is called. It ends when ctx does, so that none of them waits any longer.
func (c *client) use(ctx context.Context) (done func(), err error) {
	if c.Conn == nil || time.Since(c.used) > idle {
		_ = c.close()
		if err := c.dial(ctx, c); err != nil {
			return nil, err
		}
	}
	wire := c.wire
	wire.ctx = ctx
	stop := context.AfterFunc(ctx, func() { _ = wire.Close() })
	return func() {
		stop()
		c.used = time.Now()
	}, nil
}

// one makes a call, and returns its answer.
func (c *client) one(ctx context.Context, command string, args ...any) (any, error) {
	done, err := c.use(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	answer, err := c.Do(command, args...)
	return answer, explain(err, "Redis")
}

// together makes calls in one transaction, and returns the answer of each, which may be an error.
func (c *client) together(calls ...[]any) ([]any, error) {
	err := c.Send("MULTI")
	for _, call := range calls {
		err = errors.Join(err, c.Send(call[0].(string), call[1:]...))
	}
	if err != nil {
		return nil, err
	}
	return redis.Values(c.Do("EXEC"))
}

// pipeline sends calls without waiting for each answer, and returns the answers, each of which may be an error.
func (c *client) pipeline(calls [][]any) ([]any, error) {
	if len(calls) == 0 {
		return []any{}, nil
	}
	for _, call := range calls {
		if err := c.Send(call[0].(string), call[1:]...); err != nil {
			return nil, err
		}
	}
	return redis.Values(c.Do(""))
}

// close ends the connection, if there is one: one that has failed is closed already.
func (c *client) close() error {
	if c.Conn == nil || c.Err() != nil {
		return nil
	}
	if err := c.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}
