package upgrade

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/test/kit/process"
)

// checkKafka checks that the producer and the consumer group of writeKafka continue where they stopped.
func checkKafka(t *testing.T, n *process.Node) {
	t.Helper()
	produce(t, n, kgo.TryCommit, "d")
	if got := consume(t, n, 2); !slices.Equal(got, []string{"c", "d"}) {
		t.Errorf("the group continued with %q, want c and d", got)
	}
	if got := registry(t, n, http.MethodGet, "/subjects/visits-value/versions/1", ""); !strings.Contains(got, "Visit") {
		t.Errorf("the registry returned %s", got)
	}
}

func kafkaClient(t *testing.T, n *process.Node, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(n.Kafka), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.SASL(scram.Auth{User: "admin", Pass: password}.AsSha256Mechanism()))...)
	must(t, err)
	return client
}

func produce(t *testing.T, n *process.Node, end kgo.TransactionEndTry, pages ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), process.Timeout)
	defer cancel()
	client := kafkaClient(t, n, kgo.TransactionalID("writer"), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	defer client.Close()
	must(t, client.BeginTransaction())
	for _, page := range pages {
		value := fmt.Appendf(nil, `{"page": %q%100s}`, page, "") // the padding makes compression worthwhile
		must(t, client.ProduceSync(ctx, &kgo.Record{Topic: "visits", Key: []byte(page), Value: value}).FirstErr())
	}
	must(t, client.EndTransaction(ctx, end))
}

// consume returns the keys of the group's next records, and commits its offset.
func consume(t *testing.T, n *process.Node, count int) (keys []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), process.Timeout)
	defer cancel()
	client := kafkaClient(t, n, kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("visits"), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.DisableAutoCommit())
	defer client.Close()
	for len(keys) < count {
		fetches := client.PollFetches(ctx)
		must(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { keys = append(keys, string(r.Key)) })
	}
	must(t, client.CommitUncommittedOffsets(ctx))
	return keys
}

func registry(t *testing.T, n *process.Node, method, path, body string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.HTTP+path, strings.NewReader(body))
	must(t, err)
	request.SetBasicAuth("admin", password)
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("%s %s: %s %s, %v", method, path, response.Status, text, err)
	}
	return string(text)
}
