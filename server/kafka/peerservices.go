package kafka

import (
	"context"

	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// transactionService serves the requests of other nodes about transactions.
type transactionService struct {
	internalv1.UnimplementedTransactionsServer
	coordinator *transactionCoordinator
	participant *participant
}

// Adopt implements internalv1.TransactionsServer.
func (t transactionService) Adopt(ctx context.Context, req *internalv1.AdoptRequest) (*internalv1.AdoptResponse, error) {
	return t.coordinator.journal.Adopt(ctx, req)
}

// JoinTransaction implements internalv1.TransactionsServer.
func (t transactionService) JoinTransaction(ctx context.Context, req *internalv1.JoinTransactionRequest) (*internalv1.JoinTransactionResponse, error) {
	return t.coordinator.joinHere(ctx, req), nil
}

// EndTransaction implements internalv1.TransactionsServer.
func (t transactionService) EndTransaction(ctx context.Context, req *internalv1.EndTransactionRequest) (*internalv1.EndTransactionResponse, error) {
	return t.participant.endHere(access.WithNode(ctx), req), nil
}

// ResolveEnd implements internalv1.TransactionsServer.
func (t transactionService) ResolveEnd(_ context.Context, req *internalv1.ResolveEndRequest) (*internalv1.ResolveEndResponse, error) {
	return t.coordinator.resolveHere(req)
}

// groupService serves the requests of other nodes about groups.
type groupService struct {
	internalv1.UnimplementedGroupsServer
	groups  *groupCoordinator
	extents *extentService
}

// Rows implements internalv1.GroupsServer.
func (g groupService) Rows(context.Context, *internalv1.GroupRowsRequest) (*internalv1.GroupRowsResponse, error) {
	return &internalv1.GroupRowsResponse{Rows: g.groups.groupsHere()}, nil
}

// Ends implements internalv1.GroupsServer.
func (g groupService) Ends(_ context.Context, req *internalv1.LogExtentsRequest) (*internalv1.LogExtentsResponse, error) {
	return &internalv1.LogExtentsResponse{Logs: g.extents.endsHere(req.Logs)}, nil
}

// SetOffsets implements internalv1.GroupsServer.
func (g groupService) SetOffsets(ctx context.Context, req *internalv1.SetOffsetsRequest) (*internalv1.SetOffsetsResponse, error) {
	return &internalv1.SetOffsetsResponse{}, g.groups.setOffsets(ctx, req)
}

// Consume implements internalv1.GroupsServer.
func (g groupService) Consume(ctx context.Context, req *internalv1.ConsumeRequest) (*internalv1.ConsumeResponse, error) {
	return g.groups.consume(ctx, req)
}
