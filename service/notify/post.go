package notify

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/network"
)

// Outcome is what became of a request.
type Outcome int

// The outcomes.
const (
	Taken   Outcome = iota
	Refused         // the receiver has rejected it, with a 4xx status
	Away            // the receiver hasn't taken it, but may later
	Unknown         // it may have taken it, or not
)

// Answer is a request's outcome.
type Answer struct {
	Outcome Outcome
	Status  int           // of HTTP; 0: there was none
	After   time.Duration // that the receiver wants to be left alone for; 0: it didn't say
	Text    string        // what went wrong, without the URL, which may hold a secret
}

// Poster sends requests. Its method may be called at once.
type Poster interface {
	Post(ctx context.Context, r Request) Answer
}

// Client posts over HTTP.
type Client struct {
	http  *http.Client
	agent string
	room  chan struct{} // requests under way
}

const (
	postsAtOnce  = 32
	answerBytes  = 1024     // of an answer are shown
	drainedBytes = 64 << 10 // and read, so that the connection can be used again
)

// NewClient makes a client. agent is what it calls itself.
func NewClient(through network.Network, agent string) *Client {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		return through.Dial(ctx, addr, 0)
	}
	return &Client{
		agent: agent, room: make(chan struct{}, postsAtOnce),
		http: &http.Client{
			// Who is told was named by a superuser. Whoever answers there must not send the message on to another address.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
			Transport: &http.Transport{
				Proxy: http.ProxyFromEnvironment, DialContext: dial, ForceAttemptHTTP2: true,
				TLSHandshakeTimeout: 5 * time.Second, MaxIdleConnsPerHost: 2, MaxConnsPerHost: 8, IdleConnTimeout: 90 * time.Second,
				MaxResponseHeaderBytes: 64 << 10,
			},
		},
	}
}

// Close ends the connections that are idle.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Post implements Poster.
func (c *Client) Post(ctx context.Context, r Request) Answer {
	select {
	case c.room <- struct{}{}:
		defer func() { <-c.room }()
	case <-ctx.Done():
		return Answer{Outcome: Away, Text: "timed out waiting to send, because too many other notifications are in progress"}
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, r.URL, bytes.NewReader(r.Body))
	if err != nil {
		return Answer{Outcome: Refused, Text: "the receiver's URL is invalid"}
	}
	req.Header = r.Header.Clone()
	req.Header.Set("User-Agent", c.agent)
	resp, err := c.http.Do(req)
	if err != nil {
		return failed(err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, answerBytes)) // what can't be read isn't shown
	_, _ = io.CopyN(io.Discard, resp.Body, drainedBytes)
	return answered(resp, string(text))
}

// failed judges a request that got no answer.
func failed(err error) Answer {
	var at *url.Error
	if errors.As(err, &at) {
		err = at.Err // without the URL
	}
	a := Answer{Outcome: Unknown, Text: err.Error()}
	var op *net.OpError
	var dns *net.DNSError
	var cert *tls.CertificateVerificationError
	switch {
	case errors.As(err, &cert), errors.As(err, &dns), errors.As(err, &op) && (op.Op == "dial" || op.Op == "proxyconnect"):
		a.Outcome = Away
	case errors.Is(err, context.DeadlineExceeded):
		a.Text = "the request timed out"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		a.Text = "the receiver closed the connection without a response"
	}
	return a
}

// answered classifies a response.
func answered(resp *http.Response, text string) Answer {
	a := Answer{Status: resp.StatusCode, After: retryAfter(resp.Header.Get("Retry-After"), time.Now())}
	a.Text = fmt.Sprintf("HTTP %d", resp.StatusCode)
	if text = oneLine(strings.ToValidUTF8(text, "\uFFFD")); text != "" {
		a.Text += ": " + cut(text, 200)
	}
	switch code := resp.StatusCode; {
	case code >= 200 && code < 300:
		a.Outcome, a.Text = Taken, ""
	case code >= 300 && code < 400:
		a.Outcome, a.Text = Away, fmt.Sprintf("HTTP %d: redirects are not followed; set the receiver's URL to the redirect target", code)
	case code == http.StatusTooManyRequests, code == http.StatusServiceUnavailable, code == http.StatusTooEarly, code == http.StatusMisdirectedRequest:
		a.Outcome = Away
	case code >= 400 && code < 500 && code != http.StatusRequestTimeout && code != http.StatusConflict:
		a.Outcome = Refused
	default: // a server's error, or a proxy's: the receiver itself may have done its work
		a.Outcome = Unknown
	}
	return a
}

// longestAfter is how long a receiver may ask to be left alone.
const longestAfter = time.Hour

// retryAfter reads the header of that name: seconds, or a date.
func retryAfter(value string, now time.Time) time.Duration {
	var wait time.Duration
	if seconds, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64); err == nil {
		wait = time.Duration(min(max(seconds, 0), int64(longestAfter/time.Second))) * time.Second
	} else if at, err := http.ParseTime(value); err == nil {
		wait = at.Sub(now)
	}
	return min(max(wait, 0), longestAfter)
}
