package grpcserver

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/lifetime"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

type noMetrics struct{}

func (noMetrics) Called(string, string, time.Duration) {}

func TestCallsCanceledByShutdownAreRetryable(t *testing.T) {
	remote := fault.FromGRPC(status.FromContextError(context.Canceled).Err())
	for _, cause := range []error{context.Canceled, remote, fault.Wrap(fault.KindOf(remote), remote, "node %q", "n1")} {
		s := &Server{Deps: Deps{Scope: lifetime.New(slog.Default()), Metrics: noMetrics{}}}
		retryable := func(method string) bool {
			return fault.Retryable(fault.FromGRPC(s.finish(t.Context(), method, time.Now(), nil, cause)))
		}
		if retryable(millracev1.Backup_Begin_FullMethodName) {
			t.Errorf("%v is retryable on a running node", cause)
		}
		if !retryable(millracev1.Log_Read_FullMethodName) {
			t.Errorf("%v of another node ends a read permanently", cause)
		}
		s.Scope.StopServing()
		for method, want := range map[string]bool{
			millracev1.Backup_Begin_FullMethodName:     true,
			millracev1.Backup_Read_FullMethodName:      true,
			internalv1.Archives_Hold_FullMethodName:    true,
			internalv1.Query_VerifySink_FullMethodName: true,
			millracev1.Ingest_Append_FullMethodName:    true,
			millracev1.Sql_Execute_FullMethodName:      false,
		} {
			if got := retryable(method); got != want {
				t.Errorf("%s with %v: retryable is %v", method, cause, got)
			}
		}
	}
}
