package reading

import (
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
)

const (
	// maxLookupBytes bounds the key and the row of a remote lookup. Larger ones go through Scan, which splits them into messages.
	maxLookupBytes = 64 << 10
	// maxIdleLookups bounds the idle streams to one node.
	maxIdleLookups = 64
)

// askForRow is readRow on another node. It returns the named columns, whose types are in schema.
func (gw *Gateway) askForRow(ctx context.Context, node ids.NodeID, r rowRequest, columns []string, schema record.Schema) (*record.Delta, error) {
	key := &record.Delta{N: 1, Cols: make([]record.Column, len(r.key))}
	for i, v := range r.key {
		key.Cols[i] = record.NewColumn(v.Type, 1)
		key.Cols[i].AppendValue(v)
	}
	if key.Bytes() > maxLookupBytes {
		return nil, errNoLookup
	}
	req := &internalv1.LookupRequest{
		View: r.relation.ID, Partition: uint32(r.partition), Tick: uint64(r.tick), AsNow: uint64(r.mustSee), Key: record.MarshalDelta(nil, key), Columns: columns,
	}
	call := func(ctx context.Context, req *internalv1.LookupRequest) (*internalv1.LookupResponse, error) {
		conn, err := gw.peers.QueryConn(node)
		if err != nil {
			return nil, err
		}
		return gw.lookups.call(ctx, node, conn, req)
	}
	var resp *internalv1.LookupResponse
	var err error
	if r.wait { // in a batch, it would delay the others
		resp, err = call(ctx, req)
	} else if len(req.Key) <= maxBatchKeyBytes {
		resp = gw.lookups.batcherOf(node).ask(ctx, req, call)
	}
	switch {
	case err != nil:
		return nil, err
	case resp.GetOutcome() == internalv1.LookupResponse_OUTCOME_CHANGED:
		return nil, ErrRowChanged
	case resp.GetOutcome() != internalv1.LookupResponse_OUTCOME_READ:
		return nil, errNoLookup
	case len(resp.Row) == 0:
		return nil, nil
	}
	return record.UnmarshalDelta(resp.Row, schema)
}

// ServeLookups answers another node's lookups until it closes the stream.
func (pr *Partitions) ServeLookups(stream internalv1.Query_LookupServer) error {
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		var resp *internalv1.LookupResponse
		if len(req.Batch) > 0 {
			resp = pr.answerBatch(stream.Context(), req.Batch)
		} else {
			resp = pr.answerLookup(stream.Context(), req, true)
		}
		if err := stream.Send(resp); err != nil {
			return err
		}
	}
}

func (pr *Partitions) answerLookup(ctx context.Context, req *internalv1.LookupRequest, wait bool) *internalv1.LookupResponse {
	resp := &internalv1.LookupResponse{}
	switch row, err := pr.requestedRow(ctx, req, wait); {
	case RowChanged(err):
		resp.Outcome = internalv1.LookupResponse_OUTCOME_CHANGED
	case err != nil: // the caller's Scan reports it
	case row == nil:
		resp.Outcome = internalv1.LookupResponse_OUTCOME_READ
	case row.Bytes() <= maxLookupBytes:
		resp.Outcome, resp.Row = internalv1.LookupResponse_OUTCOME_READ, record.MarshalDelta(nil, row)
	}
	return resp
}

func (pr *Partitions) requestedRow(ctx context.Context, req *internalv1.LookupRequest, wait bool) (*record.Delta, error) {
	c := pr.catalog()
	o := c.Objects[ids.StreamID(req.View)]
	if o == nil || len(o.Key) == 0 || int(req.Partition) >= c.Partitions() {
		return nil, errNoLookup
	}
	schema := make(record.Schema, len(o.Key))
	for i, col := range o.Key {
		schema[i] = o.Columns[col]
	}
	key, err := record.UnmarshalDelta(req.Key, schema)
	columns, known := positionsOf(req.Columns, o)
	if err != nil || key.N != 1 || !known {
		return nil, errNoLookup
	}
	r := rowRequest{relation: o, partition: ids.PartitionID(req.Partition), tick: ids.Tick(req.Tick), mustSee: ids.Tick(req.AsNow), wait: wait}
	for i := range schema {
		r.key = append(r.key, key.Cols[i].Value(0))
	}
	row, err := pr.readRow(ctx, c, r, nil)
	if row != nil {
		row.Cols = appendColumns(nil, row, columns)
	}
	return row, err
}

// lookupStreams keeps streams to other nodes for reuse, because opening one costs more than a lookup. A stream carries one request at a time.
type lookupStreams struct {
	mu       sync.Mutex
	idle     map[ids.NodeID][]*lookupStream
	batchers map[ids.NodeID]*lookupBatcher
}

type lookupStream struct {
	conn   grpc.ClientConnInterface
	stream internalv1.Query_LookupClient // nil until the first call
	ctx    context.Context
	close  context.CancelFunc
}

// call sends one request. If ctx ends first, it closes the stream, which also ends the other node's work.
func (ls *lookupStreams) call(ctx context.Context, node ids.NodeID, conn grpc.ClientConnInterface, req *internalv1.LookupRequest) (*internalv1.LookupResponse, error) {
	s := ls.take(node, conn)
	stop := context.AfterFunc(ctx, s.close)
	resp, err := s.exchange(req)
	switch open := stop(); {
	case open && err == nil:
		ls.put(node, s)
	case open: // the connection has probably failed, and with it all of its streams
		s.close()
		ls.closeIdle(node)
	}
	if err != nil {
		return nil, fault.FromGRPC(err)
	}
	return resp, nil
}

func (s *lookupStream) exchange(req *internalv1.LookupRequest) (*internalv1.LookupResponse, error) {
	if s.stream == nil {
		var err error
		if s.stream, err = internalv1.NewQueryClient(s.conn).Lookup(s.ctx); err != nil {
			return nil, err
		}
	}
	if err := s.stream.Send(req); err != nil {
		return nil, err
	}
	return s.stream.Recv()
}

func (ls *lookupStreams) take(node ids.NodeID, conn grpc.ClientConnInterface) *lookupStream {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for idle := ls.idle[node]; len(idle) > 0; {
		s := idle[len(idle)-1]
		idle = idle[:len(idle)-1]
		if ls.idle[node] = idle; s.conn == conn {
			return s
		}
		s.close() // the node's address has changed
	}
	s := &lookupStream{conn: conn}
	s.ctx, s.close = context.WithCancel(context.Background()) // an idle stream ends with its connection
	return s
}

func (ls *lookupStreams) put(node ids.NodeID, s *lookupStream) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if len(ls.idle[node]) >= maxIdleLookups {
		s.close()
		return
	}
	if ls.idle == nil {
		ls.idle = map[ids.NodeID][]*lookupStream{}
	}
	ls.idle[node] = append(ls.idle[node], s)
}

func (ls *lookupStreams) closeIdle(node ids.NodeID) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, s := range ls.idle[node] {
		s.close()
	}
	delete(ls.idle, node)
}
