package kafka

import (
	"context"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

// The methods in this file route the calls of the node's other components, as handlers.go routes the requests of clients.

// Register registers the gRPC services that brokers offer each other.
func (s *Server) Register(r grpc.ServiceRegistrar) {
	internalv1.RegisterTransactionsServer(r, transactionService{coordinator: s.parts.transactions, participant: s.parts.participant})
	internalv1.RegisterGroupsServer(r, groupService{groups: s.parts.groups, extents: s.parts.extents})
}

// Extents returns the offsets and the size of each partition of a topic, or nil if the topic does not exist. The entry of a partition whose
// primary does not answer is nil or not Known.
func (s *Server) Extents(ctx context.Context, name string) []*internalv1.LogExtent {
	return s.parts.extents.ofTopic(ctx, name)
}

// Groups returns the groups of the whole cluster with their offsets and lag, in order. It fails if a coordinator does not answer before ctx ends,
// because its groups would be missing.
func (s *Server) Groups(ctx context.Context) ([]GroupRow, error) { return s.parts.groupAdmin.list(ctx) }

// Lags returns the lag of the groups that this node coordinates. It omits the partitions whose leader does not answer within a second.
func (s *Server) Lags(ctx context.Context) []Lag { return s.parts.groupAdmin.lags(ctx) }

// ResetOffsets moves the offsets of a group without members, all of them or none. As in Kafka's protocol, the client must be a superuser or a
// member of the group's owner, and needs SELECT on the topics. A target outside a log is replaced by the log's nearest end.
func (s *Server) ResetOffsets(ctx context.Context, who access.Identity, st *syntax.ResetOffsets) ([]OffsetChange, error) {
	return s.parts.groupAdmin.resetOffsets(ctx, who, st)
}

// Consume commits or reads the offsets of a named consumer at its coordinator. The caller has checked the privileges on the topic.
func (s *Server) Consume(ctx context.Context, req *internalv1.ConsumeRequest) (*internalv1.ConsumeResponse, error) {
	return s.parts.groupAdmin.consume(ctx, req)
}

// PauseTransactions keeps this node's coordinators from beginning, extending or ending transactions, and waits for those that are ending. resume
// returns a retryable error if requests had to be admitted before it was called.
func (s *Server) PauseTransactions(ctx context.Context) (resume func() error, err error) {
	return s.parts.transactions.pause(ctx)
}

// AwaitMarkers waits until the transactions that the coordinators of some partitions have committed so far have their markers in all logs. EndTxn
// is acknowledged before that. It returns a retryable error unless this node is the coordinator of all those partitions.
func (s *Server) AwaitMarkers(ctx context.Context, parts []ids.PartitionID) error {
	leads, err := s.parts.transactions.journal.LeadsOf(transactionPrefix, parts)
	for _, l := range leads {
		if err := l.State(transactionPrefix).(*transactionLead).awaitMarkers(ctx); err != nil {
			return err
		}
	}
	return err
}

// Unresolved resolves an in-doubt transaction for which a partition was prepared. It does not block.
func (s *Server) Unresolved(p ids.PartitionID, id uint64) { s.parts.participant.resolveInDoubt(p, id) }
