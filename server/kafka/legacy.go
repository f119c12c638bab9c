package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
)

// In release 0.2.0, a source was a transactional producer inside a node, and stored its positions as the offsets of a group. The topics are its
// splits, and the offsets' metadata are its positions. PositionReader reads them once, and they stay until their source is dropped.

// sourceID is the transactional id of the source of a stream.
func sourceID(stream uint64) string { return ownPrefix + strconv.FormatUint(stream, 10) }

// sourceGroup is the group that keeps the positions of a stream's source in one round: from RESUME WITH (start = ...) to the next.
func sourceGroup(stream, round uint64) string {
	return sourceID(stream) + "/" + strconv.FormatUint(round, 10)
}

// ofSource tells whether a name is that of a source's group or transactional id, and whether the cluster has this source, in this round. An id has no round.
func (t *topics) ofSource(name string) (is, current bool) {
	rest, is := strings.CutPrefix(name, ownPrefix)
	if !is {
		return false, false
	}
	stream, round, grouped := strings.Cut(rest, "/")
	id, _ := strconv.ParseUint(stream, 10, 64)
	topic := t.byLog[ids.StreamID(id)]
	if topic == nil || topic.def.Connector == nil && !topic.internal { // the cluster itself is a source too: of the audit
		return true, false
	}
	return true, !grouped || round == strconv.FormatUint(topic.def.Connector.GetRound(), 10)
}

// fetchPositions returns the positions of a source in all its splits.
func (gc *groupCoordinator) fetchPositions(ctx context.Context, q kmsg.OffsetFetchRequestGroup) kmsg.OffsetFetchResponseGroup {
	resp := kmsg.NewOffsetFetchResponseGroup()
	resp.Group = q.Group
	err := gc.lookAtGroup(ctx, q.Group, func(_ time.Time, g *consumerGroup) {
		if g == nil {
			return
		}
		if len(g.pending) > 0 { // a transaction that was decided may not have told this group yet
			resp.ErrorCode = kerr.UnstableOffsetCommit.Code
			return
		}
		for _, at := range g.places() {
			t := kmsg.NewOffsetFetchResponseGroupTopic()
			t.Topic = at.topic
			p, metadata := noOffset(at.partition, 0), string(g.offsets[at].Metadata)
			p.Offset, p.Metadata = g.offsets[at].Offset, &metadata
			t.Partitions = append(t.Partitions, p)
			resp.Topics = append(resp.Topics, t)
		}
	})
	if err != nil {
		resp.ErrorCode = err.Code
	}
	return resp
}

// maxPositionsResponse bounds the response with the positions of all splits of a source, in bytes.
const maxPositionsResponse = 64 << 20

// PositionReader reads the positions that sources of release 0.2.0 stored in consumer groups, so that they can be migrated.
type PositionReader struct {
	Server *Server
	// Dial connects to the Kafka server of a node, as Server.Dial does for this one.
	Dial func(ctx context.Context, node ids.NodeID) (net.Conn, error)
}

// SourcePositions fences the producer of a stream's source, which also ends its open transaction, and returns the committed positions of a round.
func (p PositionReader) SourcePositions(ctx context.Context, stream, round uint64) (map[string]string, error) {
	if !p.Server.parts.journal.Exists() { // no group has ever stored anything, and a request would create the journal
		return nil, nil
	}
	id, group := sourceID(stream), sourceGroup(stream, round)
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
		return true, fault.Wrap(fault.Unavailable, err, "could not read the positions that release 0.2.0 stored")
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
