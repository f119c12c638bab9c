package reading

import (
	"cmp"
	"errors"
	"io"

	"github.com/millrace/millrace/dataflow/spread"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
)

// feedBytes is about the size of the batches that an outlet sends. It holds at most two of them for each node.
const feedBytes = 128 << 10

// outlet sends a stage's rows to one Input operator, on the nodes that its exchange selects. It is not safe for concurrent use.
type outlet struct {
	of      *worker
	to      spread.Place
	columns []int // nil: all
	router  spread.Router
	muted   bool
	pending []*record.Delta // by node
	sent    []chan error    // by node, the outcome of the batch in flight; nil if there is none
	own     record.Delta
}

func (o *outlet) add(d *record.Delta) error {
	if o.muted {
		return nil
	}
	if o.columns != nil {
		d = d.Only(o.columns)
	}
	for node, rows := range o.router.Route(d) {
		var err error
		switch {
		case len(rows) == 0:
		case node != o.router.Self:
			err = o.buffer(node, d, rows)
		case len(rows) == d.N:
			err = o.of.push(o.to, d)
		default:
			o.own.Gather(d, rows, nil)
			err = o.of.push(o.to, &o.own)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (o *outlet) buffer(node int, d *record.Delta, rows []int32) error {
	if o.pending[node] == nil {
		o.pending[node] = record.NewDelta(o.of.schemaOf(o.to), 0)
	}
	to := o.pending[node]
	for c := range to.Cols {
		to.Cols[c].AppendRows(&d.Cols[c], rows)
	}
	for _, row := range rows {
		to.Weights = append(to.Weights, d.Weight(int(row)))
	}
	if to.N += len(rows); to.Bytes() < feedBytes {
		return nil
	}
	return o.send(node)
}

// send waits for a node's batch in flight, and begins to send the pending one, if there is any.
func (o *outlet) send(node int) error {
	if sent := o.sent[node]; sent != nil {
		o.sent[node] = nil
		if err := <-sent; err != nil {
			return err
		}
	}
	if d := o.pending[node]; d != nil {
		sent := make(chan error, 1)
		o.pending[node], o.sent[node] = nil, sent
		go func() { sent <- o.of.pool.guarded(func() error { return o.feed(node, d) })() }()
	}
	return nil
}

// flush returns when all rows have been processed.
func (o *outlet) flush() (err error) {
	for range 2 {
		for node := range o.pending {
			err = cmp.Or(err, o.send(node))
		}
	}
	return err
}

func (o *outlet) feed(node int, d *record.Delta) error {
	client, err := queryClient(o.of.pool.peers, o.of.nodes[node])
	if err != nil {
		return err
	}
	stream, err := client.Feed(o.of.ctx)
	if err != nil {
		return fault.FromGRPC(err)
	}
	err = SendDelta(d, func(piece []byte, more bool) error {
		return stream.Send(&internalv1.FeedRequest{Work: o.of.id, Stage: uint32(o.to.Stage), Op: uint32(o.to.Op), Delta: piece, More: more})
	})
	if err == nil || errors.Is(err, io.EOF) { // the response has the cause
		_, err = stream.CloseAndRecv()
	}
	return fault.FromGRPC(err)
}

// ServeFeed receives the rows of another node's outlet.
func (pr *Partitions) ServeFeed(stream internalv1.Query_FeedServer) error {
	var pieces Pieces
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return stream.SendAndClose(&internalv1.FeedResponse{})
		}
		if err != nil {
			return err
		}
		w, to := pr.workers.find(req.Work), spread.Place{Stage: int(req.Stage), Op: int(req.Op)}
		if w == nil {
			return errWorkEnded
		}
		if to.Stage >= len(w.plan) || to.Op >= len(w.plan[to.Stage].Ops) {
			return fault.New(fault.Invalid, "rows were sent to operator %d of stage %d, which does not exist", to.Op, to.Stage)
		}
		encoded, whole, err := pieces.Add(req.Delta, req.More)
		if whole {
			var d *record.Delta
			if d, err = record.UnmarshalDelta(encoded, w.schemaOf(to)); err == nil {
				err = w.explain(w.push(to, d))
			}
		}
		if err != nil {
			return err
		}
	}
}
