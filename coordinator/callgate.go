package coordinator

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/coordinator/history"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Object IDs, epochs and ticks have a meaning only within one history. Every call between nodes therefore carries the caller's history, and a
// node with a conflicting one refuses the call.

const (
	stampHeader = "millrace-history-bin"
	// recheckTimeout bounds the wait for the history of a caller whose stream has outlived a leader.
	recheckTimeout = 3 * time.Second
)

// StampCalls returns the option for connections to other nodes that lets them run AdmitCall.
func (c *Coordinator) StampCalls() grpc.DialOption {
	return grpc.WithPerRPCCredentials(callStamps{c.applied})
}

type callStamps struct{ applied *appliedHistory }

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (s callStamps) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return s.applied.now.Load().metadata, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (callStamps) RequireTransportSecurity() bool { return false }

// AdmitCall checks the history of the node that makes a call, which must be authenticated. It returns the stream that the handler must use.
func (c *Coordinator) AdmitCall(stream grpc.ServerStream, info *grpc.StreamServerInfo) (grpc.ServerStream, error) {
	// Ping and Barrier change nothing, and nodes need them to decide which side of a conflict stops.
	if info.FullMethod == internalv1.Control_Ping_FullMethodName || info.FullMethod == internalv1.Control_Barrier_FullMethodName {
		return stream, nil
	}
	from, err := stampOfCall(stream.Context())
	if from == nil {
		return stream, err
	}
	own := c.applied.get()
	if history.Compare(own, from.History) != history.Compatible {
		// The stamp has only the last runs, which may not be enough to decide.
		if err := c.compareCaller(stream.Context(), own, from); err != nil {
			return nil, err
		}
	}
	if !info.IsClientStream {
		return stream, nil
	}
	return &checkedStream{ServerStream: stream, c: c, from: from, run: history.Head(own).GetId()}, nil
}

// stampOfCall returns nil if the caller has sent no valid stamp.
func stampOfCall(ctx context.Context) (*internalv1.HistoryStamp, error) {
	stamps, from := metadata.ValueFromIncomingContext(ctx, stampHeader), &internalv1.HistoryStamp{}
	if len(stamps) == 0 {
		return nil, nil
	}
	if err := proto.Unmarshal([]byte(stamps[0]), from); err != nil {
		return nil, fault.Wrap(fault.Invalid, err, "the header %s is malformed", stampHeader)
	}
	return from, nil
}

// CheckCaller repeats the check of an admitted call against everything that this node has applied by now.
func (c *Coordinator) CheckCaller(ctx context.Context) error {
	from, err := stampOfCall(ctx)
	if from == nil {
		return err
	}
	return c.compareCaller(ctx, c.applied.get(), from)
}

// compareCaller fetches a caller's whole history and compares it with own.
func (c *Coordinator) compareCaller(ctx context.Context, own *internalv1.RaftHistory, from *internalv1.HistoryStamp) error {
	ctx, cancel := context.WithTimeout(ctx, recheckTimeout)
	defer cancel()
	answer, err := c.ping(ctx, from.Grpc, &internalv1.PingRequest{Node: from.Node, History: true}, grpc.WaitForReady(true))
	if err != nil {
		return fault.New(fault.Unavailable, "node %s cannot compare its cluster metadata with the caller's (%v); retry", c.cfg.Name, err)
	}
	if history.Compare(own, answer.History) == history.Conflicting {
		return c.conflictWith(from)
	}
	return nil
}

// checkedStream checks its caller again after each change of leader, because histories can only diverge there.
type checkedStream struct {
	grpc.ServerStream
	c    *Coordinator
	from *internalv1.HistoryStamp
	run  uint64 // this node's last run at the last check
}

// RecvMsg implements grpc.ServerStream.
func (s *checkedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	own := s.c.applied.get()
	run := history.Head(own).GetId()
	if run == s.run || run == history.Head(s.from.History).GetId() {
		return nil
	}
	s.run = run
	return s.c.compareCaller(s.Context(), own, s.from)
}
