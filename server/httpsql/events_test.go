package httpsql

import (
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/millrace/millrace/record"
)

// lastWrite is a connection that keeps the last bytes written to it.
type lastWrite struct {
	net.Conn
	bytes []byte
}

func (c *lastWrite) SetWriteDeadline(time.Time) error { return nil }

func (c *lastWrite) Write(p []byte) (int, error) {
	c.bytes = append(c.bytes[:0], p...)
	return len(p), nil
}

// TestEventAllocatesNothing guards the tail latency of many subscribers, each of which would have to assist the garbage collector.
func TestEventAllocatesNothing(t *testing.T) {
	schema, conn := record.Schema{{Name: "n", Type: record.BigInt}}, &lastWrite{}
	rows := record.NewDelta(schema, 1)
	rows.Cols[0].AppendInt(7)
	rows.N = 1
	events := &eventStream{w: &chunkedResponse{Conn: conn, header: http.Header{}}, views: []eventView{{rows: newRowEncoder(schema, false), warning: func() string { return "" }}}}
	allocations := testing.AllocsPerRun(100, func() {
		if err := events.Change(1000, rows, true); err != nil {
			t.Fatal(err)
		}
	})
	want := "45\r\nid: 1000\ndata: " + `{"tick":1000,"changes":[{"weight":1,"row":{"n":7}}]}` + "\n\n\r\n"
	if allocations > 0 || string(conn.bytes) != want {
		t.Errorf("%v allocations for %q, want none for %q", allocations, conn.bytes, want)
	}
}
