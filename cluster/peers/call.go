package peers

import (
	"context"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
)

// Call runs a unary method on a node. If that is this node, it calls local instead. An empty node stands for a partition without a primary.
func Call[Client, Request, Response any](ctx context.Context, p *Pool, node ids.NodeID, req Request,
	local func(context.Context, Request) (Response, error),
	newClient func(grpc.ClientConnInterface) Client,
	remote func(Client, context.Context, Request, ...grpc.CallOption) (Response, error),
) (resp Response, err error) {
	switch node {
	case p.self:
		return local(ctx, req)
	case "":
		return resp, fault.New(fault.Unavailable, "a partition currently has no primary; retry")
	}
	conn, err := p.Conn(node)
	if err == nil {
		resp, err = remote(newClient(conn), ctx, req)
	}
	return resp, fault.FromGRPC(err)
}
