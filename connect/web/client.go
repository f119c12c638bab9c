// Package web is the HTTP client of connectors that need no library of their own. It tells outages from refusals, waits as long as a busy server asks, and
// has the options for addresses, logins and encryption that they share.
package web

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/internal/version"
)

const (
	maxAnswer = 64 << 20 // bytes of an answer that are read
	shown     = 300      // bytes of an answer that an error shows
	// A request that meets an outage is made again this often, after a pause that doubles, or as long as the server asks for, if that isn't too long. What fails
	// still is for the sink, which begins anew with longer pauses: without this, a large commit would never get through to a server that has its moments.
	waits       = 3
	firstWait   = 100 * time.Millisecond
	longestWait = 30 * time.Second
)

// Options are those of every connection over HTTP. example is what the url is like, compression gzip if all such servers know it, else none.
func Options(example, compression string) []connect.Option {
	return append(connect.ServerOptions(example),
		connect.Option{Name: "token", Aliases: []string{"bearer_token"}, Secret: true, Help: "sent as Authorization: Bearer"},
		connect.Option{Name: "headers", Help: "additional request headers, separated by commas: 'X-Team: shop, X-Region: eu'"},
		connect.Option{Name: "timeout", Kind: connect.Duration, Default: "30s", Help: "the response timeout"},
		connect.Option{Name: "compression", Choices: []string{"gzip", "none"}, Default: compression, Help: "the compression of request bodies"},
	)
}

// Client sends requests to one server. It may be used at once.
type Client struct {
	Header      http.Header // of every request; set before the first one
	Credentials string      // the options that an error names when the server rejects the login
	base        *url.URL
	http        *http.Client
	gzip        bool

	servers  []*connect.Server // which differ only in their hosts
	current  atomic.Int64      // the index of the server that receives the requests
	answered atomic.Uint64     // requests that did not meet an outage
}

// New returns a client for a connection's options.
func New(o connect.Options) (*Client, error) {
	servers, err := parseServers(o)
	if err != nil {
		return nil, err
	}
	server, base := servers[0], servers[0].URL
	if server.TLS != nil {
		base.Scheme, server.TLS.ServerName = "https", "" // the transport uses the name of each host
	}
	c := &Client{Header: http.Header{"User-Agent": {"millrace/" + version.Number}}, base: base, servers: servers, gzip: o.Text("compression") == "gzip"}
	c.Credentials = "user, password and token"
	if err := addHeaders(c.Header, o); err != nil {
		return nil, err
	}
	switch {
	case o.Has("token") && server.User != "":
		return nil, &connect.OptionError{Option: "token", Message: "the options token and user cannot be used together"}
	case o.Has("token"):
		c.Header.Set("Authorization", "Bearer "+strings.TrimSpace(o.Text("token")))
	case server.User != "":
		r := http.Request{Header: c.Header}
		r.SetBasicAuth(server.User, server.Password)
	case o.Has("password"):
		return nil, &connect.OptionError{Option: "password", Message: "option password requires option user"}
	}
	c.http = &http.Client{
		Timeout: o.Duration("timeout"),
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, TLSClientConfig: server.TLS, ForceAttemptHTTP2: true, IdleConnTimeout: time.Minute, MaxIdleConnsPerHost: 16,
			DialContext: (&net.Dialer{Timeout: 10 * time.Second, KeepAlive: 15 * time.Second}).DialContext, TLSHandshakeTimeout: 10 * time.Second,
		},
		// What is followed would lose the body, or take the login to another server.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return c, nil
}

// parseServers reads the url as a list only if it is not a valid address, whose path or query may contain other addresses.
func parseServers(o connect.Options) ([]*connect.Server, error) {
	schemes := []connect.Scheme{{Name: "http", Port: "80"}, {Name: "https", Port: "443", TLS: true}}
	if server, err := connect.ParseServer(o, schemes...); err == nil && !strings.HasPrefix(server.URL.Path, "/,") {
		return []*connect.Server{server}, nil
	}
	servers, err := connect.ParseServers(o, schemes...)
	for _, s := range servers {
		if first := servers[0]; s.URL.Scheme != first.URL.Scheme || s.URL.RequestURI() != first.URL.RequestURI() || s.User != first.User {
			return nil, &connect.OptionError{Option: "url", Message: "the addresses in the url may differ only in their hosts and ports"}
		}
	}
	return servers, err
}

// DefaultPath sets the path for a url that has none.
func (c *Client) DefaultPath(path string) {
	if c.base.Path == "" || c.base.Path == "/" {
		c.base.Path = path
	}
}

// Close ends the connections that are idle.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Refusal is an answer that says that the request is wrong: sent again it would be refused again.
type Refusal struct {
	Status int
	Body   []byte // up to 64 MiB
	All    bool   // set by a connector if the answer shows that each item of the request is refused
}

func (r *Refusal) Error() string {
	text := strings.Join(strings.Fields(strings.ToValidUTF8(string(r.Body[:min(len(r.Body), shown)]), "")), " ")
	if text == "" {
		text = http.StatusText(r.Status)
	}
	return fmt.Sprintf("the server answered %d: %s", r.Status, text)
}

// Send makes a request of a path below the client's address, which may have a query, and is escaped if it has a %2F, and returns the body of an answer 2xx. Errors: fault.Unavailable for
// an outage, a *Refusal for other answers 4xx, and for a refused login or a redirection one that is to be shown to the user.
func (c *Client) Send(ctx context.Context, method, path string, header http.Header, body []byte) ([]byte, error) {
	return c.send(ctx, method, path, header, body, waits)
}

// SendOnce is Send for a request that is not idempotent: it is not repeated after an outage.
func (c *Client) SendOnce(ctx context.Context, method, path string, header http.Header, body []byte) ([]byte, error) {
	return c.send(ctx, method, path, header, body, 0)
}

func (c *Client) send(ctx context.Context, method, path string, header http.Header, body []byte, retries int) ([]byte, error) {
	path, query, _ := strings.Cut(path, "?")
	target := *c.base
	if path != "" {
		base, escaped := strings.TrimSuffix(target.Path, "/"), strings.TrimSuffix(target.EscapedPath(), "/")+path
		target.Path, target.RawPath = base+path, ""
		if plain, err := url.PathUnescape(path); err == nil && strings.Contains(path, "%2F") { // a slash within a segment
			target.Path, target.RawPath = base+plain, escaped
		}
	}
	target.RawQuery = strings.Trim(target.RawQuery+"&"+query, "&")
	packed := c.gzip && len(body) > 1000 && header.Get("Content-Encoding") == ""
	if packed {
		var buf bytes.Buffer
		w, _ := gzip.NewWriterLevel(&buf, gzip.BestSpeed) // the level is right
		_, _ = w.Write(body)                              // a buffer takes all
		_ = w.Close()
		body = buf.Bytes()
	}
	for try, answered := 1, c.answered.Load(); ; try++ {
		server := c.current.Load()
		target.Host = c.servers[server].URL.Host
		r, err := http.NewRequestWithContext(ctx, method, target.String(), bytes.NewReader(body))
		if err != nil {
			return nil, fault.Wrap(fault.Invalid, err, "could not build the request")
		}
		for _, h := range []http.Header{c.Header, header} {
			for name, values := range h {
				r.Header[name] = values
			}
		}
		if packed {
			r.Header.Set("Content-Encoding", "gzip")
		}
		answer, pause, err := c.do(r)
		if !connect.IsOutage(err) {
			c.answered.Add(1)
			connect.Advanced(ctx)
			return answer, err
		}
		c.current.CompareAndSwap(server, (server+1)%int64(len(c.servers)))
		if now := c.answered.Load(); now != answered { // a server that accepts other requests is only limiting their rate
			try, answered = 1, now
		}
		if isTimeout(err) && try >= len(c.servers) || pause > longestWait || try > retries*len(c.servers) {
			return nil, err
		}
		connect.Stalled(ctx, err)
		if pause == 0 {
			pause = retry.Backoff{Min: firstWait, Max: longestWait}.Delay(try)
		}
		if err := retry.Pause(ctx, pause); err != nil {
			return nil, err
		}
	}
}

// tooSlow is the error of a request that the server received but did not answer in time. A smaller request may succeed.
type tooSlow struct{ error }

func (e tooSlow) Unwrap() error { return e.error }

// isTimeout tells whether a server had its time, so that more of the same is no use.
func isTimeout(err error) bool {
	var timeout interface{ Timeout() bool }
	return errors.As(err, &timeout) && timeout.Timeout()
}

// wantsTLS matches what web servers answer to an unencrypted request on a TLS port.
var wantsTLS = regexp.MustCompile(`HTTP request (was sent )?to (an )?HTTPS|speaking plain HTTP to an SSL`)

// do makes one request. pause isn't 0 where the server asks for one before the next.
func (c *Client) do(r *http.Request) (answer []byte, pause time.Duration, err error) {
	host := r.URL.Host
	response, err := c.http.Do(r)
	if err != nil {
		var failed *url.Error // its text would show the whole address, which may have a key in it
		if errors.As(err, &failed) {
			err = failed.Err
		}
		if errors.Is(r.Context().Err(), context.Canceled) {
			return nil, 0, context.Canceled
		}
		if isTimeout(err) && !errors.As(err, new(*net.OpError)) && r.Context().Err() == nil {
			err = tooSlow{err}
		}
		return nil, 0, connect.Outage(err, "%s is not responding", host)
	}
	defer func() { _ = response.Body.Close() }()
	answer, err = io.ReadAll(io.LimitReader(response.Body, maxAnswer+1))
	refusal := &Refusal{Status: response.StatusCode, Body: answer}
	said := errors.New(refusal.Error()) // where it isn't the request that is refused
	if response.StatusCode == http.StatusGatewayTimeout {
		said = tooSlow{said}
	}
	switch status := response.StatusCode; {
	case status == http.StatusTooManyRequests, status == http.StatusRequestTimeout, status == http.StatusTooEarly, status >= 500 && status != http.StatusNotImplemented:
		return nil, RetryAfter(response.Header.Get("Retry-After"), time.Now()), connect.Outage(said, "%s is temporarily unavailable", host)
	case err != nil:
		return nil, 0, connect.Outage(err, "the response from %s was interrupted", host)
	case len(answer) > maxAnswer:
		return nil, 0, fault.New(fault.TooLarge, "the response from %s exceeds 64 MiB", host)
	case status == http.StatusBadRequest && r.URL.Scheme == "http" && wantsTLS.Match(answer):
		return nil, 0, fault.Wrap(fault.Invalid, said, "%s requires TLS; write https:// in the url", host)
	case status == http.StatusUnauthorized, status == http.StatusForbidden, status == http.StatusProxyAuthRequired:
		return nil, 0, fault.Wrap(fault.Invalid, said, "%s rejected the credentials; check %s", host, c.Credentials)
	case status >= 300 && status < 400:
		to := cmp.Or(response.Header.Get("Location"), "nowhere")
		return nil, 0, fault.New(fault.Invalid, "%s redirects to %s; use that address as the url", host, to)
	case status >= 400:
		return nil, 0, refusal
	}
	return answer, 0, nil
}

// RetryAfter reads the header of that name, seconds or a date; 0: there is none, or it has passed.
func RetryAfter(value string, now time.Time) time.Duration {
	if s, err := strconv.ParseUint(value, 10, 31); err == nil {
		return time.Duration(s) * time.Second
	}
	if at, err := http.ParseTime(value); err == nil && at.After(now) {
		return at.Sub(now)
	}
	return 0
}
