package node

import (
	"google.golang.org/grpc"

	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/grpcserver"
)

// This file implements Env.PreviousRelease: it hides what this release has added to the protocols between nodes.

func (e Env) nodeGate(gate grpcserver.NodeGate) grpcserver.NodeGate {
	if e.PreviousRelease {
		return previousGate{}
	}
	return gate
}

type previousGate struct{}

// AdmitCall implements grpcserver.NodeGate.
func (previousGate) AdmitCall(stream grpc.ServerStream, info *grpc.StreamServerInfo) (grpc.ServerStream, error) {
	switch info.FullMethod {
	case internalv1.Replication_FetchBatches_FullMethodName, internalv1.Replication_FetchColumnFile_FullMethodName, internalv1.Replication_VerifyLog_FullMethodName,
		internalv1.Query_Horizon_FullMethodName:
		return nil, fault.New(fault.Unsupported, "unknown method %s", info.FullMethod)
	}
	return stream, nil
}

func (e Env) limitReport(load *coordinator.Load) {
	if e.PreviousRelease {
		load.Latencies, load.Needs = nil, &internalv1.ReplicaNeeds{Index: load.Needs.Index, Replicas: load.Needs.Replicas}
	}
}
