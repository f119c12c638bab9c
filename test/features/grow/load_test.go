package grow_test

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/millrace/millrace/client"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/process"
)

// numberedKeys is the number of keys of a numbered writer.
const numberedKeys = 50

// numberedColumns declares a stream or table for numbered writers.
const numberedColumns = "k text, n bigint"

// numbered is a writer whose records are a function of their numbers.
type numbered struct {
	t      testing.TB
	prefix string
	pace   pace
	acked  atomic.Int64
	stop   func() // waits until all records are acknowledged

	mu      sync.Mutex
	lastAck time.Time
	pause   time.Duration // the longest time between two acknowledgements
	slowest time.Duration // the longest wait for one
}

// pace limits the load of a writer.
type pace struct {
	every  time.Duration // between two bursts of ten records
	window int           // of unacknowledged records
}

var (
	quickly = pace{2 * time.Millisecond, 2000}
	slowly  = pace{50 * time.Millisecond, 50}
)

// sender appends a record, and calls done once.
type sender func(value []byte, done func(error))

// startNumbered starts a writer whose record i has the key prefix + i mod numberedKeys, and the number i.
func startNumbered(t testing.TB, prefix string, send sender) *numbered {
	return startWriter(t, prefix, quickly, send, func(i int) []byte { return fmt.Appendf(nil, `{"k":"%s%d","n":%d}`, prefix, i%numberedKeys, i) })
}

// startWriter sends the records 0, 1 and so on until the writer is stopped.
func startWriter(t testing.TB, prefix string, p pace, send sender, value func(i int) []byte) *numbered {
	w := &numbered{t: t, prefix: prefix, pace: p}
	window, stop := make(chan struct{}, p.window), make(chan struct{})
	var pending sync.WaitGroup
	pending.Go(func() {
		burst := time.NewTicker(p.every)
		defer burst.Stop()
		for i := 0; ; i++ {
			if i%10 == 0 {
				<-burst.C
			}
			select {
			case <-stop:
				return
			case window <- struct{}{}:
			}
			pending.Add(1)
			sent := time.Now()
			send(value(i), func(err error) {
				if err != nil {
					t.Errorf("record %d of %s: %v", i, prefix, err)
				}
				w.acknowledged(sent)
				<-window
				pending.Done()
			})
		}
	})
	w.stop = sync.OnceFunc(func() {
		close(stop)
		pending.Wait()
	})
	t.Cleanup(w.stop)
	return w
}

func (w *numbered) acknowledged(sent time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if w.acked.Add(1) > 1 {
		w.pause = max(w.pause, now.Sub(w.lastAck))
	}
	w.lastAck, w.slowest = now, max(w.slowest, now.Sub(sent))
}

// advance waits until records that are sent after the call have been acknowledged.
func (w *numbered) advance() {
	w.t.Helper()
	want := w.acked.Load() + int64(w.pace.window) + 2*numberedKeys
	process.Eventually(w.t, func() error {
		if n := w.acked.Load(); n < want {
			return fmt.Errorf("%s has %d acknowledgements, want %d", w.prefix, n, want)
		}
		return nil
	})
}

// produce writes with the client's producer.
func (c *cluster) produce(stream, prefix string) *numbered {
	c.t.Helper()
	return startNumbered(c.t, prefix, c.sender(stream))
}

// sender returns a producer of the client.
func (c *cluster) sender(stream string) sender {
	c.t.Helper()
	p, err := c.client().Producer(context.Background(), stream, client.WithTimeout(process.Timeout))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(p.Abort)
	return func(value []byte, done func(error)) {
		if err := p.Send(context.Background(), nil, value, func(_ client.Ack, err error) { done(err) }); err != nil {
			done(err)
		}
	}
}

// appendSingly writes single records over one gRPC stream without waiting for answers, so that the node batches and places them.
func (c *cluster) appendSingly(n *process.Node, stream, prefix string) *numbered {
	c.t.Helper()
	conn, err := grpc.NewClient(n.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { conn.Close() })
	call, err := millracev1.NewIngestClient(conn).AppendStream(context.Background())
	if err != nil {
		c.t.Fatal(err)
	}
	var waiting sync.Map // func(error), by request
	go func() {
		for {
			resp, err := call.Recv()
			if err != nil {
				waiting.Range(func(id, _ any) bool {
					if done, ok := waiting.LoadAndDelete(id); ok {
						done.(func(error))(err)
					}
					return true
				})
				return
			}
			if resp.Error != nil {
				err = fmt.Errorf("refused: %v", resp.Error)
			}
			if done, ok := waiting.LoadAndDelete(resp.RequestId); ok {
				done.(func(error))(err)
			}
		}
	}()
	id := uint64(0)
	return startNumbered(c.t, prefix, func(value []byte, done func(error)) {
		id++
		waiting.Store(id, done)
		if err := call.Send(&millracev1.AppendRequest{RequestId: id, Stream: stream, Records: &millracev1.Records{Records: []*millracev1.Record{{Value: value}}}}); err != nil {
			if _, ok := waiting.LoadAndDelete(id); ok {
				done(err)
			}
		}
	})
}

// checkNumbered stops a writer, and checks that a stream has each of its records once, and each key's in order by tick and offset.
func (c *cluster) checkNumbered(stream string, w *numbered) {
	c.t.Helper()
	w.stop()
	from := fmt.Sprintf("FROM %s WHERE k LIKE '%s%%'", stream, w.prefix)
	c.awaitEqual("SELECT count(DISTINCT n) "+from, fmt.Sprint("SELECT ", w.acked.Load()))
	seen := map[string]int{}
	for _, row := range c.SQL("SELECT k, n %s ORDER BY _tick, _partition, _offset", from) {
		if n, _ := strconv.Atoi(row[1]); n/numberedKeys != seen[row[0]] {
			c.t.Fatalf("record %d of key %s follows %d records of that key", n, row[0], seen[row[0]])
		}
		seen[row[0]]++
	}
}
