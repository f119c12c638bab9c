package grpcserver

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/internal/retry"
)

// watchPoll is how often a call of Watch checks the node's readiness.
const watchPoll = 100 * time.Millisecond

// Probes reports the node's readiness.
type Probes interface {
	Ready() (ready bool, reason string)
	// Started reports whether the node has been ready once.
	Started() bool
}

// healthService serves gRPC's health service, which agrees with /readyz. The only service name is the empty one, which stands for the node.
type healthService struct {
	healthpb.UnimplementedHealthServer
	probes Probes
}

func (h healthService) statusOf(service string) *healthpb.HealthCheckResponse {
	resp := &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_NOT_SERVING}
	if service != "" {
		resp.Status = healthpb.HealthCheckResponse_SERVICE_UNKNOWN
	} else if ready, _ := h.probes.Ready(); ready {
		resp.Status = healthpb.HealthCheckResponse_SERVING
	}
	return resp
}

// Check implements healthpb.HealthServer.
func (h healthService) Check(_ context.Context, req *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	if req.Service != "" {
		return nil, status.Error(codes.NotFound, "unknown service; check the node with an empty service name")
	}
	return h.statusOf(""), nil
}

// List implements healthpb.HealthServer.
func (h healthService) List(context.Context, *healthpb.HealthListRequest) (*healthpb.HealthListResponse, error) {
	return &healthpb.HealthListResponse{Statuses: map[string]*healthpb.HealthCheckResponse{"": h.statusOf("")}}, nil
}

// Watch implements healthpb.HealthServer.
func (h healthService) Watch(req *healthpb.HealthCheckRequest, stream healthpb.Health_WatchServer) error {
	for sent := healthpb.HealthCheckResponse_UNKNOWN; ; {
		if resp := h.statusOf(req.Service); resp.Status != sent {
			if err := stream.Send(resp); err != nil {
				return err
			}
			sent = resp.Status
		}
		if err := retry.Pause(stream.Context(), watchPoll); err != nil {
			return err
		}
	}
}
