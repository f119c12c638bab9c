package postgres

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

const (
	// statusEvery is how often the server learns what it may discard, and is asked for its position.
	statusEvery = 500 * time.Millisecond
	// batchBytes is the size from which a batch ends at the next commit. It ends in any case at four times that size.
	batchBytes = 256 << 10
	// The server sends each message by itself, and to wake up for one costs more than to process it. The stream therefore passes on at most
	// eagerBatches small batches in a gatherPeriod.
	eagerBatches = 4
	gatherPeriod = 2 * time.Millisecond
	// streamSilence is how long the server may send nothing. It answers status updates late while it decodes a large transaction of other tables.
	streamSilence = 5 * connect.Silence
)

// stream receives the messages of a replication slot.
type stream struct {
	start   lsn
	batches chan [][]byte // closed after err is set
	err     error

	session   *conn
	confirmed atomic.Uint64 // the server may discard WAL before this position
	decoded   atomic.Uint64 // the position of the last keepalive
	ping      chan struct{} // the server wants a reply
	closing   chan struct{}
	workers   sync.WaitGroup
}

// openStream starts replication. The server skips transactions whose commit record starts before the position.
func (c *capture) openStream(ctx context.Context, from lsn) (*stream, error) {
	if err := c.releaseSlot(ctx, c.conn, c.slot); err != nil {
		return nil, err
	}
	session, err := c.dial(ctx, true)
	if err != nil {
		return nil, err
	}
	session.Frontend().Send(&pgproto3.Query{String: fmt.Sprintf("START_REPLICATION SLOT %s LOGICAL %s (proto_version '1', publication_names %s)",
		quote(c.slot), from, literal(quote(c.publication)))})
	for err = session.Frontend().Flush(); err == nil; {
		var m pgproto3.BackendMessage
		m, err = session.ReceiveMessage(ctx)
		switch m := m.(type) {
		case *pgproto3.ErrorResponse:
			err = pgconn.ErrorResponseToPgError(m)
		case *pgproto3.CopyBothResponse:
			s := &stream{start: from, session: session, batches: make(chan [][]byte, 4), ping: make(chan struct{}, 1), closing: make(chan struct{})}
			s.workers.Go(func() {
				s.err = s.receive()
				close(s.batches)
			})
			s.workers.Go(s.report)
			return s, nil
		}
	}
	_ = session.close()
	return nil, explain(err, "cannot read replication slot %s", c.slot)
}

func (s *stream) close() {
	if s != nil {
		close(s.closing)
		_ = s.session.Conn().Close() // this ends both workers
		s.workers.Wait()
	}
}

// pacer limits the rate of small batches.
type pacer struct {
	began   time.Time // the current period
	batches int
}

// wait counts a small batch. After the last one of a period, it lets messages gather in the socket until the period ends.
func (p *pacer) wait() {
	if time.Since(p.began) >= gatherPeriod {
		*p = pacer{began: time.Now()}
	}
	if p.batches++; p.batches >= eagerBatches {
		time.Sleep(gatherPeriod - time.Since(p.began))
	}
}

// receive passes messages on as soon as no more have arrived, so batches add no latency to single changes.
func (s *stream) receive() error {
	var batch [][]byte
	var pace pacer
	size, frontend := 0, s.session.Frontend()
	for {
		if len(batch) == 0 {
			_ = s.session.Conn().SetReadDeadline(time.Now().Add(streamSilence)) // Receive reports a closed connection
		}
		m, err := frontend.Receive()
		if err != nil {
			return err
		}
		commit := false
		switch m := m.(type) {
		case *pgproto3.ErrorResponse:
			return pgconn.ErrorResponseToPgError(m)
		case *pgproto3.CopyDone, *pgproto3.CommandComplete:
			return fault.New(fault.Unavailable, "the server is shutting down")
		case *pgproto3.CopyData:
			s.noteKeepalive(m.Data)
			batch, size = append(batch, bytes.Clone(m.Data)), size+len(m.Data)
			commit = len(m.Data) > 25 && m.Data[25] == msgCommit
		}
		if len(batch) == 0 || frontend.ReadBufferLen() > 0 && size < 4*batchBytes && (size < batchBytes || !commit) {
			continue
		}
		select {
		case s.batches <- batch:
			if size < batchBytes {
				pace.wait()
			}
			batch, size = nil, 0
		case <-s.closing:
			return context.Canceled
		}
	}
}

func (s *stream) noteKeepalive(data []byte) {
	if len(data) < 18 || data[0] != msgKeepalive {
		return
	}
	s.decoded.Store(binary.BigEndian.Uint64(data[1:]))
	if data[17] != 0 {
		select {
		case s.ping <- struct{}{}:
		default:
		}
	}
}

// report sends status updates, also under backpressure, so that the server does not time out.
//
// A server that shuts down waits until the last reported flush position equals what it has sent, which never happens while a table is paused. It uses the
// write position instead if the flush position is 0. Each confirmation is therefore followed by an update without a flush position. This also keeps the
// capture from being chosen as a synchronous standby by synchronous_standby_names = '*'.
func (s *stream) report() {
	ticker := time.NewTicker(statusEvery)
	defer ticker.Stop()
	var reported lsn
	for {
		wantReply := false
		select {
		case <-s.closing:
			return
		case <-s.ping:
		case <-ticker.C:
			wantReply = true
		}
		var updates []byte
		decoded, confirmed := lsn(s.decoded.Load()), lsn(s.confirmed.Load())
		if confirmed > reported {
			updates, reported = appendStatus(updates, decoded, confirmed, confirmed, false), confirmed
		}
		if _, err := s.session.Conn().Write(appendStatus(updates, decoded, 0, reported, wantReply)); err != nil {
			return // receive fails too, and reports the error
		}
	}
}
