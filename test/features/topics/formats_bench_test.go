//go:build bench

package topics

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/process"
)

const (
	rideProto = `syntax = "proto3"; import "google/protobuf/timestamp.proto";
		message Ride { int64 id = 1; string city = 2; int64 cents = 3; google.protobuf.Timestamp at = 4; string rider = 5; Place pickup = 6; }
		message Place { int64 zone = 1; string street = 2; }`
	ridesPerRequest = 500
)

// ride returns record i as JSON and as protobuf.
func ride(i int, nested bool) (asJSON, asProtobuf []byte) {
	number := func(b []byte, field protowire.Number, v int) []byte {
		return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), uint64(v))
	}
	text := func(b []byte, field protowire.Number, v []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), v)
	}
	city, cents, rider, second := fmt.Append(nil, "city ", i%100), i*7919%10000, fmt.Append(nil, "rider-", i*31%1_000_000), i%60
	asJSON = fmt.Appendf(nil, `{"id":%d,"city":"%s","cents":%d,"at":"2026-01-01T00:00:%02dZ","rider":"%s"`, i, city, cents, second, rider)
	asProtobuf = text(text(number(text(number(nil, 1, i), 2, city), 3, cents), 4, number(nil, 1, 1767225600+second)), 5, rider)
	if nested {
		street := fmt.Append(nil, i%977, " Main Street")
		asJSON = fmt.Appendf(asJSON, `,"pickup":{"zone":%d,"street":"%s"}`, i%263, street)
		asProtobuf = text(asProtobuf, 6, text(number(nil, 1, i%263), 2, street))
	}
	return append(asJSON, '}'), asProtobuf
}

// BenchmarkFormats reports a node's CPU time for each record, from the socket to a view that groups by city. Use -benchtime 3000000x.
func BenchmarkFormats(b *testing.B) {
	for _, shape := range []string{"flat", "nested"} {
		for _, way := range []string{"JSON by Kafka", "protobuf by Kafka", "protobuf by gRPC"} {
			b.Run(shape+"/"+way, func(b *testing.B) {
				n, columns, options := process.Start(b), "id BIGINT, city TEXT, cents BIGINT, at TIMESTAMPTZ, rider TEXT", "proto = $$"+rideProto+"$$"
				if shape == "nested" {
					columns += ", pickup STRUCT<zone BIGINT, street TEXT>"
				}
				if way == "JSON by Kafka" {
					options = "format = 'json'"
				}
				n.SQL("CREATE STREAM rides (%s) WITH (%s)", columns, options)
				n.SQL("CREATE MATERIALIZED VIEW cities AS SELECT city, count(*) AS n, sum(cents) FROM rides GROUP BY city")
				values := make([][]byte, b.N)
				for i := range values {
					asJSON, asProtobuf := ride(i, shape == "nested")
					if values[i] = asProtobuf; way == "JSON by Kafka" {
						values[i] = asJSON
					}
				}
				before := n.CPUSeconds()
				if way == "protobuf by gRPC" {
					sendByGRPC(b, n, values)
				} else {
					sendByKafka(b, n, values)
				}
				n.Await("SELECT sum(n) FROM cities", fmt.Sprintf("[[%d]]", b.N))
				b.ReportMetric((n.CPUSeconds()-before)*1e9/float64(b.N), "node-ns/record")
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

func sendByKafka(b *testing.B, n *process.Node, values [][]byte) {
	producer := process.Kafka(b, kgo.SeedBrokers(n.Kafka), kgo.DefaultProduceTopic("rides"))
	for _, v := range values {
		producer.Produce(b.Context(), &kgo.Record{Value: v}, nil) // the caller counts the records
	}
	if err := producer.Flush(b.Context()); err != nil {
		b.Fatal(err)
	}
}

func sendByGRPC(b *testing.B, n *process.Node, values [][]byte) {
	conn, err := grpc.NewClient(n.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		b.Fatal(err)
	}
	defer conn.Close()
	stream, err := millracev1.NewIngestClient(conn).AppendStream(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		for resp, err := stream.Recv(); err == nil && resp.Error == nil; resp, err = stream.Recv() { // the caller counts the records
		}
	}()
	for ; len(values) > 0 && err == nil; values = values[min(len(values), ridesPerRequest):] {
		req := &millracev1.AppendRequest{Stream: "rides", Records: &millracev1.Records{}}
		for _, v := range values[:min(len(values), ridesPerRequest)] {
			req.Records.Records = append(req.Records.Records, &millracev1.Record{Value: v})
		}
		err = stream.Send(req)
	}
	if err == nil {
		err = stream.CloseSend()
	}
	if <-answered; err != nil {
		b.Fatal(err)
	}
}
