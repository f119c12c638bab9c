package kafka

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// detour is a dialer that can send one connection to another address.
type detour struct {
	mu    sync.Mutex
	next  string
	conns []net.Conn // since the last redirect
}

func (d *detour) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.next != "" {
		addr, d.next = d.next, ""
	}
	c, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err == nil {
		d.conns = append(d.conns, c)
	}
	return c, err
}

// redirect closes all connections, and sends the next one to addr.
func (d *detour) redirect(addr string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range d.conns {
		c.Close()
	}
	d.next, d.conns = addr, nil
}

func (d *detour) reaches(addr string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.conns) > 0 && d.conns[len(d.conns)-1].RemoteAddr().String() == addr
}

// TestRecordSurvivesUnservedConnection has a producer with a buffered record request metadata from a node that closes the connection without a response.
func TestRecordSurvivesUnservedConnection(t *testing.T) {
	for cause, limit := range map[string]int{"shutdown": 10, "connection limit": 0} {
		t.Run(cause, func(t *testing.T) {
			healthy, closing := newKit(t, nil), newKit(t, func(c *Config) { c.MaxConnections = limit })
			healthy.create(raw("t"))
			closing.unready.Store(true)
			var route detour
			client, err := kgo.NewClient(kgo.SeedBrokers(healthy.addr), kgo.Dialer(route.dial), kgo.DefaultProduceTopic("t"), kgo.ManualFlushing(),
				kgo.MetadataMinAge(10*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return time.Millisecond }), kgo.DisableClientMetrics())
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			produce := func(whileBuffered func()) {
				result := make(chan error, 1)
				client.Produce(ctx, kgo.StringRecord("v"), func(_ *kgo.Record, err error) { result <- err })
				whileBuffered()
				if err := client.Flush(ctx); err != nil {
					t.Fatal(err)
				}
				if err := <-result; err != nil {
					t.Fatal(err)
				}
			}
			produce(func() {}) // the client treats records for an unknown topic differently
			produce(func() {
				route.redirect(closing.addr)
				client.ForceMetadataRefresh()
				if cause == "shutdown" {
					wait(t, closing.readinessChecked.Load)
					closing.srv.Shutdown(ctx)
				}
				wait(t, func() bool { return route.reaches(healthy.addr) })
			})
		})
	}
}
