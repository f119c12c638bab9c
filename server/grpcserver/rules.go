package grpcserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// callRule defines who may call a method. The service checks the privileges on the objects that a call names.
type callRule uint8

const (
	noRule        callRule = iota
	forEveryone            // reveals nothing
	forClients             // any authenticated client
	forSuperusers          //
	forNodes               // members of this cluster
)

// callRules has the rule of each method outside internalPackage. A method without a rule is denied.
var callRules = map[string]callRule{
	healthpb.Health_Check_FullMethodName: forEveryone,
	healthpb.Health_List_FullMethodName:  forEveryone,
	healthpb.Health_Watch_FullMethodName: forEveryone,

	millracev1.Ingest_DescribeStream_FullMethodName:   forClients,
	millracev1.Ingest_Append_FullMethodName:           forClients,
	millracev1.Ingest_AppendStream_FullMethodName:     forClients,
	millracev1.Ingest_AppendTogether_FullMethodName:   forClients,
	millracev1.Ingest_DescribeProducer_FullMethodName: forClients,
	millracev1.Log_Read_FullMethodName:                forClients,
	millracev1.Log_Commit_FullMethodName:              forClients,
	millracev1.Queue_Work_FullMethodName:              forClients,
	millracev1.Sql_CommitTick_FullMethodName:          forClients,
	millracev1.Sql_Execute_FullMethodName:             forClients,
	millracev1.Sql_Subscribe_FullMethodName:           forClients,
	millracev1.Cluster_Describe_FullMethodName:        forClients,
	millracev1.Cluster_Drain_FullMethodName:           forSuperusers,
	millracev1.Cluster_Maintain_FullMethodName:        forSuperusers,
	millracev1.Cluster_Remove_FullMethodName:          forSuperusers,
	millracev1.Cluster_Recover_FullMethodName:         forSuperusers,
	millracev1.Cluster_Archive_FullMethodName:         forSuperusers,
	millracev1.Cluster_Grow_FullMethodName:            forSuperusers,
	millracev1.Cluster_Scrub_FullMethodName:           forSuperusers,
	millracev1.Cluster_Salvage_FullMethodName:         forSuperusers,
	millracev1.Backup_Begin_FullMethodName:            forSuperusers, // a backup contains all records and the password verifiers
	millracev1.Backup_Read_FullMethodName:             forSuperusers,
	millracev1.Backup_Finish_FullMethodName:           forSuperusers,
	millracev1.Backup_Digest_FullMethodName:           forSuperusers,

	"/opentelemetry.proto.collector.logs.v1.LogsService/Export":       forClients,
	"/opentelemetry.proto.collector.metrics.v1.MetricsService/Export": forClients,
	"/opentelemetry.proto.collector.trace.v1.TraceService/Export":     forClients,

	"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      forClients,
	"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": forClients,
}

// callActions names the administrative calls in the audit log.
var callActions = map[string]string{
	millracev1.Cluster_Drain_FullMethodName:    "DRAIN NODE",
	millracev1.Cluster_Maintain_FullMethodName: "MAINTAIN NODE",
	millracev1.Cluster_Remove_FullMethodName:   "REMOVE NODE",
	millracev1.Cluster_Recover_FullMethodName:  "RECOVER PARTITION",
	millracev1.Cluster_Archive_FullMethodName:  "SET ARCHIVE",
	millracev1.Cluster_Grow_FullMethodName:     "GROW CLUSTER",
	millracev1.Cluster_Scrub_FullMethodName:    "SCRUB CLUSTER",
	millracev1.Cluster_Salvage_FullMethodName:  "SALVAGE CLUSTER",
}

// internalPackage is the prefix of the methods that only nodes may call.
const internalPackage = "/millrace.internal.v1."

func ruleOf(method string) callRule {
	if strings.HasPrefix(method, internalPackage) {
		return forNodes
	}
	return callRules[method]
}

// longRunningCalls run until they are canceled, so they are authorized again periodically.
var longRunningCalls = map[string]bool{
	millracev1.Ingest_AppendStream_FullMethodName: true, millracev1.Log_Read_FullMethodName: true, millracev1.Sql_Subscribe_FullMethodName: true,
	millracev1.Queue_Work_FullMethodName: true, millracev1.Backup_Begin_FullMethodName: true,
}

// authorize authenticates the caller, applies the method's rule, and returns a context with the caller's identity.
func (s *Server) authorize(ctx context.Context, method string) (context.Context, error) {
	rule := ruleOf(method)
	switch rule {
	case forEveryone:
		return ctx, nil
	case forNodes:
		return access.WithNode(ctx), s.checkNode(ctx)
	case forClients, forSuperusers:
	default:
		return ctx, fault.New(fault.Denied, "method %s has no access rule and cannot be called", method)
	}
	creds, err := credentialsOf(ctx)
	if state, ok := tlsState(ctx); ok {
		creds.Certificate = s.Auth.Certs.Role(state)
	}
	if err != nil && !s.Applied.Policy().Open() {
		return ctx, err
	}
	admit := s.Auth.Admit
	if strings.HasPrefix(method, "/"+millracev1.Cluster_ServiceDesc.ServiceName+"/") {
		admit = s.Auth.AdmitOperator
	}
	if method == millracev1.Cluster_Describe_FullMethodName && creds.Anonymous() && !s.Probes.Started() {
		return ctx, nil // without an identity, the client learns only why the node is not ready
	}
	ctx, err = admit(ctx, creds)
	if err == nil && rule == forSuperusers {
		err = s.Auth.RequireSuperuser(ctx, cmp.Or(callActions[method], "BACKUP"), "")
	}
	return ctx, err
}

// checkNode rejects a caller that is not a node of this cluster. That cannot be verified without certificates, nor for plaintext connections
// while the cluster is migrating to TLS.
func (s *Server) checkNode(ctx context.Context) error {
	state, encrypted := tlsState(ctx)
	if s.Auth.Certs == nil || s.Auth.Certs.IsNode(state) || !encrypted && s.Auth.TLS != certs.Require {
		return nil
	}
	return fault.New(fault.Denied, "this method is reserved for the cluster's nodes and requires a node certificate")
}

// CheckRules returns an error unless every registered method has a rule, and every rule a method.
func (s *Server) CheckRules() error {
	var errs []error
	served := map[string]bool{}
	for service, info := range s.grpc.GetServiceInfo() {
		for _, m := range info.Methods {
			method := "/" + service + "/" + m.Name
			if served[method] = true; ruleOf(method) == noRule {
				errs = append(errs, fmt.Errorf("%s has no rule; add it to callRules", method))
			}
		}
	}
	for method := range callRules {
		if !served[method] {
			errs = append(errs, fmt.Errorf("%s has a rule but is not served", method))
		}
	}
	return errors.Join(errs...)
}
