package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
)

// maxPositionsResponse bounds the response with the positions of all splits of a source, in bytes.
const maxPositionsResponse = 64 << 20

// PositionReader reads the positions that sources of release bf9dab99 stored in consumer groups, so that they can be migrated.
type PositionReader struct {
	Server *Server
	// Dial connects to the Kafka server of a node, as Server.Dial does for this one.
	Dial func(ctx context.Context, node ids.NodeID) (net.Conn, error)
}

// SourcePositions fences the producer of a stream's source, which also ends its open transaction, and returns the committed positions of a round.
func (p PositionReader) SourcePositions(ctx context.Context, stream, round uint64) (map[string]string, error) {
	id, group := SourceID(stream), SourceGroup(stream, round)
	fence := &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: &id, TransactionTimeoutMillis: int32(time.Second.Milliseconds()), ProducerID: -1, ProducerEpoch: -1}
	err := p.ask(ctx, id, fence, func(r kmsg.Response) int16 { return r.(*kmsg.InitProducerIDResponse).ErrorCode })
	if err != nil {
		return nil, err
	}
	positions := map[string]string{}
	fetch := &kmsg.OffsetFetchRequest{Version: 8, RequireStable: true, Groups: []kmsg.OffsetFetchRequestGroup{{Group: group}}}
	return positions, p.ask(ctx, group, fetch, func(r kmsg.Response) int16 {
		groups := r.(*kmsg.OffsetFetchResponse).Groups
		if len(groups) != 1 {
			return kerr.UnknownServerError.Code
		}
		for _, t := range groups[0].Topics {
			for _, at := range t.Partitions {
				positions[t.Topic] = deref(at.Metadata)
			}
		}
		return groups[0].ErrorCode
	})
}

// ask sends a request to the coordinator of a key until it succeeds or ctx ends. handle returns the response's error code.
func (p PositionReader) ask(ctx context.Context, key string, req kmsg.Request, handle func(kmsg.Response) int16) error {
	return retry.Do(ctx, retry.Promptly, func(int) (bool, error) {
		resp, err := p.askOnce(ctx, key, req)
		if err == nil {
			err = kerr.ErrorForCode(handle(resp))
		}
		if err == nil {
			return false, nil
		}
		return true, fault.Wrap(fault.Unavailable, err, "could not read the positions that the previous release stored")
	})
}

func (p PositionReader) askOnce(ctx context.Context, key string, req kmsg.Request) (kmsg.Response, error) {
	_, node, err := p.Server.parts.journal.Partition(ctx, key)
	if err != nil {
		return nil, err
	}
	if node == "" {
		return nil, kerr.CoordinatorNotAvailable
	}
	c, err := p.Dial(ctx, node)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if _, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)); err != nil {
		return nil, err
	}
	var head [9]byte // length, correlation ID and an empty list of tagged fields
	if _, err := io.ReadFull(c, head[:]); err != nil {
		return nil, err
	}
	size := int(binary.BigEndian.Uint32(head[:])) - 5
	if size < 0 || size > maxPositionsResponse {
		return nil, errors.New("the response has an invalid length")
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(c, body); err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	return resp, resp.ReadFrom(body)
}
