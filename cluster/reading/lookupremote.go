package reading

import (
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
)

const (
	// maxLookupBytes bounds the key and the row of a remote lookup. Larger ones go through Scan, which splits them into messages.
	maxLookupBytes = 64 << 10
	// maxIdleLookups bounds the idle streams to one node.
	maxIdleLookups = 64
)

// remoteRow holds the arguments of readRow for another node.
type remoteRow struct {
	node        ids.NodeID
	scan        *plan.Scan
	schema      record.Schema // of the scan
	p           ids.PartitionID
	tick, heard ids.Tick
}

// askForRow is readRow on another node. Unless wait is set, it fails if the row cannot be read at once.
func (gw *Gateway) askForRow(ctx context.Context, c *catalogcache.Snapshot, r remoteRow, wait bool) (*record.Delta, error) {
	key := &record.Delta{N: 1, Cols: make([]record.Column, len(r.scan.KeyPrefix))}
	for i, v := range r.scan.KeyPrefix {
		key.Cols[i] = record.NewColumn(v.Type, 1)
		key.Cols[i].AppendValue(v)
	}
	if key.Bytes() > maxLookupBytes {
		return nil, errNoLookup
	}
	req := &internalv1.LookupRequest{
		View: r.scan.Object, Partition: uint32(r.p), Tick: uint64(r.tick), AsNow: uint64(r.heard), Key: record.MarshalDelta(nil, key), Columns: r.scan.Columns,
	}
	call := func(ctx context.Context, req *internalv1.LookupRequest) (*internalv1.LookupResponse, error) {
		conn, err := gw.peers.QueryConn(r.node)
		if err != nil {
			return nil, err
		}
		return gw.lookups.call(ctx, r.node, conn, req)
	}
	var resp *internalv1.LookupResponse
	var err error
	if len(req.Key) <= maxBatchKeyBytes {
		resp = gw.lookups.batcherOf(r.node).ask(ctx, req, call)
	}
	if wait && resp.GetOutcome() == internalv1.LookupResponse_OUTCOME_UNSPECIFIED {
		resp, err = call(ctx, req)
	}
	switch {
	case err != nil:
		return nil, err
	case resp.GetOutcome() == internalv1.LookupResponse_OUTCOME_CHANGED:
		return nil, ErrNotAsNow
	case resp.GetOutcome() != internalv1.LookupResponse_OUTCOME_READ:
		return nil, errNoLookup
	case len(resp.Row) == 0:
		return nil, nil
	}
	return record.UnmarshalDelta(resp.Row, r.schema)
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
			resp = pr.answerBatch(req.Batch)
		} else {
			resp = pr.answerLookup(req, pr.waiting(stream.Context()))
		}
		if err := stream.Send(resp); err != nil {
			return err
		}
	}
}

func (pr *Partitions) answerLookup(req *internalv1.LookupRequest, read rowReader) *internalv1.LookupResponse {
	resp := &internalv1.LookupResponse{}
	switch row, err := pr.requestedRow(req, read); {
	case NotAsNow(err):
		resp.Outcome = internalv1.LookupResponse_OUTCOME_CHANGED
	case err != nil: // the caller's Scan reports it
	case row == nil:
		resp.Outcome = internalv1.LookupResponse_OUTCOME_READ
	case row.Bytes() <= maxLookupBytes:
		resp.Outcome, resp.Row = internalv1.LookupResponse_OUTCOME_READ, record.MarshalDelta(nil, row)
	}
	return resp
}

func (pr *Partitions) requestedRow(req *internalv1.LookupRequest, read rowReader) (*record.Delta, error) {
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
	if err != nil || key.N != 1 {
		return nil, errNoLookup
	}
	scan := &plan.Scan{Kind: plan.ScanView, Object: req.View, Columns: req.Columns, KeyPrefix: make([]record.Value, len(schema))}
	for i := range schema {
		scan.KeyPrefix[i] = key.Cols[i].Value(0)
	}
	return pr.readRow(read, c, o, scan, ids.PartitionID(req.Partition), ids.Tick(req.Tick), ids.Tick(req.AsNow))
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
