package upgrade

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/process"
)

// newFeatures has a statement for each feature that the previous release lacks. They run in order, after featureSetup.
var newFeatures = []string{
	"CREATE MATERIALIZED VIEW near_readings AS SELECT a.at FROM all_readings a JOIN all_readings b ON b.at BETWEEN a.at AND a.at + INTERVAL '1 hour'",
	"CREATE MATERIALIZED VIEW reading_chains AS SELECT a.at FROM timed_readings a JOIN timed_readings b ON b.at BETWEEN a.at AND a.at + INTERVAL '1 hour' " +
		"JOIN timed_readings c ON c.at BETWEEN b.at AND b.at + INTERVAL '1 hour'",
	"CREATE MATERIALIZED VIEW short_readings AS SELECT level::real FROM timed_readings",
	`CREATE STREAM typed_readings WITH (proto = 'syntax = "proto3"; message Reading { repeated double levels = 1; }')`,
	"ALTER STREAM placed_readings ALTER place TYPE STRUCT<x BIGINT, y BIGINT>",
	`CREATE MATERIALIZED VIEW sent_readings WITH (proto = 'syntax = "proto3"; message Reading { double level = 1; }') AS SELECT level FROM timed_readings`,
}

// featureSetup creates the objects that newFeatures uses. The previous release accepts it.
var featureSetup = []string{
	"CREATE STREAM timed_readings (level DOUBLE PRECISION, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 minute')",
	"CREATE MATERIALIZED VIEW all_readings AS SELECT * FROM timed_readings",
	"CREATE STREAM placed_readings (place STRUCT<x BIGINT>)",
}

// checkNewCallsRefused checks that a mixed cluster refuses the new features of gRPC.
func checkNewCallsRefused(t *testing.T, n *process.Node) {
	t.Helper()
	conn, err := grpc.NewClient(n.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	defer conn.Close()
	appendOne := func(request *millracev1.AppendRequest, headers ...*millracev1.Header) error {
		request.Stream, request.Records = "timed_readings", &millracev1.Records{Records: []*millracev1.Record{{Value: []byte("{}"), Headers: headers}}}
		_, err := millracev1.NewIngestClient(conn).Append(t.Context(), request)
		return err
	}
	_, consumer := millracev1.NewLogClient(conn).Commit(t.Context(), &millracev1.CommitRequest{Stream: "timed_readings", Consumer: "c", Positions: []*millracev1.Position{{}}})
	for feature, err := range map[string]error{
		"a producer":         appendOne(&millracev1.AppendRequest{Producer: "p", Sequence: 1}),
		"an idempotency key": appendOne(&millracev1.AppendRequest{IdempotencyKey: "k"}),
		"a header":           appendOne(&millracev1.AppendRequest{}, &millracev1.Header{Name: "h"}),
		"a consumer":         consumer,
	} {
		if !strings.Contains(fmt.Sprint(err), "until all nodes are upgraded") {
			t.Errorf("%s in a mixed cluster: %v", feature, err)
		}
	}
}
