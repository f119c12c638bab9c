package discovery

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/common/model"

	"github.com/millrace/millrace/internal/leaks"

	testpoll "github.com/millrace/millrace/test/kit/poll"
)

func TestMain(m *testing.M) { leaks.Main(m) }

const often = model.Duration(10 * time.Millisecond)

func start(t *testing.T, c Config) *Source {
	if err := c.Validate(""); err != nil {
		t.Fatal(err)
	}
	s := Start(t.Context(), c, slog.New(slog.DiscardHandler))
	t.Cleanup(s.Stop)
	return s
}

// await waits for the targets of a source, and for an error that contains a text. No error is "<nil>".
func await(t *testing.T, s *Source, want, wantErr string) {
	t.Helper()
	testpoll.Often.Require(t, func() error {
		err := s.Wait(t.Context())
		targets, _ := s.Targets()
		got := strings.NewReplacer("__meta_", "", `"`, "", "__address__=", "").Replace(fmt.Sprint(targets))
		if got == want && strings.Contains(fmt.Sprint(err), wantErr) {
			return nil
		}
		return fmt.Errorf("\n got: %s, %v\nwant: %s, %s", got, err, want, wantErr)
	})
}

func TestDNS(t *testing.T) {
	var zone atomic.Value // its lines are records; an empty zone fails
	server := &dns.Server{Handler: dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		reply, text := new(dns.Msg).SetRcode(query, dns.RcodeNameError), zone.Load().(string)
		if reply.Authoritative = true; text == "" {
			reply.Rcode = dns.RcodeServerFailure
		}
		for line := range strings.Lines(text) {
			if r, _ := dns.NewRR(line); r.Header().Name == query.Question[0].Name && r.Header().Rrtype == query.Question[0].Qtype {
				reply.Answer, reply.Rcode = append(reply.Answer, r), dns.RcodeSuccess
			}
		}
		_ = w.WriteMsg(reply) // the client may have stopped
	})}
	var err error
	if server.PacketConn, err = net.ListenPacket("udp", "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	started := make(chan struct{})
	server.NotifyStartedFunc = func() { close(started) }
	go func() { _ = server.ActivateAndServe() }()
	<-started
	t.Cleanup(func() { _ = server.Shutdown() })
	lookUp := func(typ string) *Source {
		return start(t, &DNS{Names: []string{"s.test.", "absent.test."}, Type: typ, Port: 80, Refresh: often, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "udp", server.PacketConn.LocalAddr().String())
		}})
	}

	zone.Store("s.test. SRV 0 0 9100 a.test.\ns.test. A 127.0.0.2\ns.test. A 127.0.0.3\ns.test. AAAA ::1\ns.test. MX 1 mail.test.\ns.test. NS ns.test.")
	for typ, want := range map[string]string{
		"a": "[{127.0.0.2:80, dns_name=s.test.} {127.0.0.3:80, dns_name=s.test.}]", "AAAA": "[{[::1]:80, dns_name=s.test.}]",
		"MX": "[{mail.test:80, dns_mx_record_target=mail.test., dns_name=s.test.}]", "NS": "[{ns.test:80, dns_name=s.test., dns_ns_record_target=ns.test.}]",
	} {
		s := lookUp(typ)
		await(t, s, want, "<nil>")
		s.Stop()
	}
	const service = "[{a.test:9100, dns_name=s.test., dns_srv_record_port=9100, dns_srv_record_target=a.test.}]"
	s := lookUp("")
	await(t, s, service, "<nil>")
	zone.Store("")
	await(t, s, service, "server misbehaving")
	zone.Store("s.test. SRV 0 0 9100 a.test.\ns.test. SRV 0 0 9101 127.0.0.2.\ns.test. MX 1 127.0.0.3.")
	await(t, s, "[{127.0.0.2:9101, dns_name=s.test., dns_srv_record_port=9101, dns_srv_record_target=127.0.0.2.} "+service[1:], "<nil>")
	await(t, lookUp("MX"), "[{127.0.0.3:80, dns_mx_record_target=127.0.0.3., dns_name=s.test.}]", "<nil>")
	zone.Store("other.test. A 127.0.0.2")
	await(t, s, "[]", "<nil>")
}

func TestDNSOverTCP(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &dns.Server{Listener: listener, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetReply(query)
		for i := range 200 {
			r, _ := dns.NewRR(fmt.Sprintf("s.test. SRV 0 0 80 127.0.0.%d.", i))
			reply.Answer = append(reply.Answer, r)
		}
		_ = w.WriteMsg(reply) // the client reports a failure
	})}
	go func() { _ = server.ActivateAndServe() }()
	defer server.Shutdown()
	c := &DNS{Type: "SRV", Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", listener.Addr().String())
	}}
	if targets, err := c.lookUp(t.Context(), "s.test."); len(targets) != 200 || err != nil {
		t.Errorf("%d targets: %v", len(targets), err)
	}
}

func TestRefreshMayTakeItsInterval(t *testing.T) {
	for interval, want := range map[time.Duration]time.Duration{5 * time.Minute: 5 * time.Minute, time.Second: requestTimeout} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			began := time.Now()
			poll(ctx, interval, func(ctx context.Context) error {
				<-ctx.Done()
				stop()
				return nil
			})
			if took := time.Since(began); took != want {
				t.Errorf("with an interval of %v, a refresh was canceled after %v", interval, took)
			}
		})
	}
}

func TestHTTP(t *testing.T) {
	var body atomic.Value
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body.Load() == nil || r.Header.Get("Authorization") != "Bearer t" || r.Header.Get("X-Prometheus-Refresh-Interval-Seconds") != "0.01" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprint(w, body.Load())
	}))
	t.Cleanup(server.Close)
	s := start(t, &HTTP{URL: server.URL, Refresh: often, Settings: HTTPSettings{BearerToken: "t"}})
	await(t, s, "[]", "status 503")
	body.Store(`[{"targets": ["b:1", "a:1"], "labels": {"k": "v"}}, null]`)
	both := fmt.Sprintf("[{a:1, url=%s, k=v} {b:1, url=%[1]s, k=v}]", server.URL)
	await(t, s, both, "<nil>")
	body.Store(`[{"targets": ["a:1"]`)
	await(t, s, both, "not a JSON list")
	body.Store(`[{"targets": [` + strings.Repeat(`"a",`, 3000) + `"a"], "labels": {"k": "` + strings.Repeat("v", 100_000) + `"}}]`)
	await(t, s, both, "labels of the targets exceed")
	body.Store(`[]`)
	await(t, s, "[]", "<nil>")
}
