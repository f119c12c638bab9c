package notify

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/network"
)

// TestPost checks what becomes of a request by what the receiver does.
func TestPost(t *testing.T) {
	elsewhere := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("it was sent on") }))
	defer elsewhere.Close()
	closed, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	nobody := "http://" + closed.Addr().String()
	closed.Close()
	status := func(code int, header ...string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			for i := 0; i < len(header); i += 2 {
				w.Header().Set(header[i], header[i+1])
			}
			w.WriteHeader(code)
			io.WriteString(w, "because\nof <this>")
		}
	}
	hang := make(chan struct{})
	defer close(hang)
	for _, c := range []struct {
		name string
		url  string
		do   http.HandlerFunc
		want Answer
	}{
		{"taken", "", status(202), Answer{Outcome: Taken, Status: 202}},
		{"refused", "", status(400), Answer{Outcome: Refused, Status: 400, Text: "HTTP 400: because of <this>"}},
		{"gone", "", status(410), Answer{Outcome: Refused, Status: 410, Text: "HTTP 410: because of <this>"}},
		{"too many", "", status(429, "Retry-After", "7"), Answer{Outcome: Away, Status: 429, After: 7 * time.Second, Text: "HTTP 429: because of <this>"}},
		{"down for a while", "", status(503, "Retry-After", "999999999999"), Answer{Outcome: Away, Status: 503, After: time.Hour, Text: "HTTP 503: because of <this>"}},
		{"broken", "", status(500), Answer{Outcome: Unknown, Status: 500, Text: "HTTP 500: because of <this>"}},
		{"a proxy's", "", status(504), Answer{Outcome: Unknown, Status: 504, Text: "HTTP 504: because of <this>"}},
		{"sent elsewhere", "", status(307, "Location", elsewhere.URL), Answer{Outcome: Away, Status: 307, Text: "HTTP 307: redirects are not followed; set the receiver's URL to the redirect target"}},
		{"hangs", "", func(http.ResponseWriter, *http.Request) { <-hang }, Answer{Outcome: Unknown, Text: "the request timed out"}},
		{"hangs up", "", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, Answer{Outcome: Unknown, Text: "the receiver closed the connection without a response"}},
		{"nobody is there", nobody, nil, Answer{Outcome: Away, Text: "connection refused"}},
		{"no URL", "http://[", nil, Answer{Outcome: Refused, Text: "the receiver's URL is invalid"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			url := c.url
			if c.do != nil {
				server := httptest.NewServer(c.do)
				t.Cleanup(func() { server.CloseClientConnections(); go server.Close() })
				url = server.URL + "/secret"
			}
			client := NewClient(network.System{}, "Millrace/test")
			defer client.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			if c.name == "hangs" {
				ctx, cancel = context.WithTimeout(t.Context(), 100*time.Millisecond)
			}
			defer cancel()
			got := client.Post(ctx, Request{URL: url, Header: http.Header{}, Body: []byte("{}")})
			if !strings.HasSuffix(got.Text, c.want.Text) || strings.Contains(got.Text, "secret") {
				t.Errorf("it says %q, not %q", got.Text, c.want.Text)
			}
			if got.Text = c.want.Text; got != c.want {
				t.Errorf("%+v, not %+v", got, c.want)
			}
		})
	}
}

// TestRetryAfter checks both forms of the header.
func TestRetryAfter(t *testing.T) {
	now := time.Date(2026, 12, 20, 9, 0, 0, 0, time.UTC)
	for value, want := range map[string]time.Duration{
		"": 0, "0": 0, "-3": 0, "120": 2 * time.Minute, " 5 ": 5 * time.Second, "soon": 0, "99999999999999999999": 0,
		"Sun, 20 Dec 2026 09:00:30 GMT": 30 * time.Second, "Sun, 20 Dec 2026 08:00:00 GMT": 0, "Mon, 21 Dec 2026 08:00:00 GMT": time.Hour,
	} {
		if got := retryAfter(value, now); got != want {
			t.Errorf("%q is %v, not %v", value, got, want)
		}
	}
}
