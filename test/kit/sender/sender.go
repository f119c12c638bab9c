// Package sender sends batches of records to a node with the Go client.
package sender

import (
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

// New returns a function that sends JSON records to a stream or table, and waits until they are acknowledged. That function returns
// the tick from which reads see them.
func New(t testing.TB, n *process.Node, stream string) func(records []string) (tick uint64) {
	t.Helper()
	c, err := client.Dial(t.Context(), []string{n.GRPC})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // every batch has been acknowledged
	p, err := c.Producer(t.Context(), stream)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Abort)
	return func(records []string) uint64 {
		t.Helper()
		for _, r := range records {
			if err := p.Send(t.Context(), nil, []byte(r), nil); err != nil {
				t.Fatal(err)
			}
		}
		if err := p.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		return c.SeenTick()
	}
}
