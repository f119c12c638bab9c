package soak

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/test/kit/process"
)

// schema has a short retention or a fixed set of keys everywhere, so nothing in it needs to grow. HOOK is a webhook's URL.
var schema = []string{
	`CREATE TABLE settings (name TEXT PRIMARY KEY, value TEXT)`,
	`INSERT INTO settings SELECT 'setting ' || i, 'never changes' FROM generate_series(1, 20) AS g (i)`,
	`CREATE TABLE accounts (id BIGINT PRIMARY KEY, balance BIGINT, code BIGINT UNIQUE)`,
	`INSERT INTO accounts SELECT i, 0, -i FROM generate_series(1, 10) AS g (i)`,
	`CREATE STREAM events (id BIGINT, kind BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '2 seconds') WITH (key = 'id', retention = '20 seconds')`,
	`CREATE STREAM payments (id BIGINT) WITH (retention = '20 seconds')`,
	`CREATE STREAM inserted (id BIGINT) WITH (retention = '20 seconds')`,
	`CREATE MATERIALIZED VIEW kinds AS SELECT kind, count(*) AS n FROM events GROUP BY kind`,
	`CREATE MATERIALIZED VIEW filtered WITH (retention = '20 seconds') AS SELECT id, at FROM events WHERE kind > 0`,
	`CREATE MATERIALIZED VIEW windows WITH (emit = 'final', retention = '20 seconds') AS
		SELECT window_start, kind, count(*) AS n FROM TUMBLE(events, at, INTERVAL '1 second') GROUP BY window_start, window_end, kind`,
	`CREATE MATERIALIZED VIEW by_id WITH (state_ttl = '20 seconds') AS SELECT id, count(*) AS n FROM events GROUP BY id`,
	`CREATE MATERIALIZED VIEW unique_ids WITH (state_ttl = '20 seconds', retention = '20 seconds') AS
		SELECT id, at FROM (SELECT id, at, row_number() OVER (PARTITION BY id ORDER BY _time) AS n FROM events) AS numbered WHERE n = 1`,
	`CREATE MATERIALIZED VIEW paid WITH (state_ttl = '20 seconds', retention = '20 seconds') AS SELECT id FROM payments JOIN inserted USING (id)`,
	`CREATE MATERIALIZED VIEW richest AS SELECT max(balance) AS balance FROM accounts`,
	`CREATE RECEIVER hook WITH (type = 'webhook', url = 'HOOK/alerts')`,
	`CREATE ALERT overdrawn AS SELECT id, code FROM accounts WHERE id = 1 AND balance < 0`,
	`CREATE SINK kinds_hook FROM kinds WITH (connector = 'webhook', url = 'HOOK/sink')`,
	`ALTER STREAM _audit SET (retention = '20 seconds')`,
}

// activity is one part of the load, which repeats a step.
type activity struct {
	name  string
	every time.Duration
	step  func(ctx context.Context, i int) error

	done, failed atomic.Int64
	lastError    atomic.Value
}

// load is all activities. Its clients connect to the first node, which is never killed.
type load struct {
	node            *process.Node
	hook            string // the webhook's URL
	activities      []*activity
	notified, sunk  atomic.Int64 // requests that the webhook has received
	producer, inTxn *kgo.Client
}

func newLoad(t *testing.T, node *process.Node) *load {
	l := &load{node: node}
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		if r.URL.Path == "/alerts" {
			l.notified.Add(1)
		} else {
			l.sunk.Add(1)
		}
	}))
	l.hook = hook.URL
	t.Cleanup(hook.Close)
	for _, statement := range schema {
		process.Eventually(t, func() error { return l.sql("%s", strings.ReplaceAll(statement, "HOOK", hook.URL)) }) // _audit appears after the first login
	}
	var err error
	if l.producer, err = l.kafka(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if l.producer.Close(); l.inTxn != nil {
			l.inTxn.Close()
		}
	})
	l.activities = []*activity{
		{name: "produce", every: time.Second / time.Duration(*rate), step: l.produce},
		{name: "Kafka transaction", every: time.Second, step: l.kafkaTransaction},
		{name: "consumer group", every: 5 * time.Second, step: l.consume},
		{name: "SQL transaction", every: time.Second, step: l.transfer},
		{name: "query", every: 3 * time.Second, step: l.query},
		{name: "DDL", every: 10 * time.Second, step: l.churn},
	}
	return l
}

// run repeats all activities until ctx ends. Steps may fail while a node is down.
func (l *load) run(ctx context.Context) {
	var all sync.WaitGroup
	for _, a := range l.activities {
		all.Go(func() {
			ticker := time.NewTicker(a.every)
			defer ticker.Stop()
			for i := 0; ctx.Err() == nil; i++ {
				step, cancel := context.WithTimeout(ctx, 30*time.Second)
				if err := a.step(step, i); err == nil {
					a.done.Add(1)
				} else if ctx.Err() == nil {
					a.failed.Add(1)
					a.lastError.Store(err.Error())
				}
				cancel()
				select {
				case <-ticker.C:
				case <-ctx.Done():
				}
			}
		})
	}
	all.Wait()
}

// sql runs statements on a new connection, whose login is audited.
func (l *load) sql(format string, args ...any) error {
	_, err := process.Query(pgURL(l.node), fmt.Sprintf(format, args...))
	return err
}

func (l *load) kafka(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts, kgo.SeedBrokers(l.node.Kafka), kgo.SASL(scram.Auth{User: "admin", Pass: password}.AsSha256Mechanism()))...)
}

// produce sends a batch of records with new keys. Every tenth batch has a dead letter.
func (l *load) produce(ctx context.Context, i int) error {
	const each = 20
	var records []*kgo.Record
	for id := i * each; id < (i+1)*each; id++ {
		value := fmt.Appendf(nil, `{"id": %d, "kind": %d, "at": %q}`, id, i%5, time.Now().UTC().Format(time.RFC3339Nano))
		if id%(10*each) == 0 {
			value = []byte("not JSON")
		}
		records = append(records, &kgo.Record{Topic: "events", Key: fmt.Append(nil, id), Value: value})
	}
	return l.producer.ProduceSync(ctx, records...).FirstErr()
}

// kafkaTransaction writes to all partitions, and aborts every third time.
func (l *load) kafkaTransaction(ctx context.Context, i int) (err error) {
	if l.inTxn == nil {
		if l.inTxn, err = l.kafka(kgo.TransactionalID("payments"), kgo.DefaultProduceTopic("payments"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner())); err != nil {
			return err
		}
	}
	if err = l.inTxn.BeginTransaction(); err == nil {
		record := func() *kgo.Record { return &kgo.Record{Value: fmt.Appendf(nil, `{"id": %d}`, i)} }
		err = l.inTxn.ProduceSync(ctx, record(), record(), record()).FirstErr()
	}
	if err == nil {
		err = l.inTxn.EndTransaction(ctx, kgo.TransactionEndTry(i%3 > 0))
	}
	if err != nil { // a new client fences this one
		l.inTxn.Close()
		l.inTxn = nil
	}
	return err
}

// consume joins a group, commits and leaves. It alternates between a permanent group and new ones, which it deletes.
func (l *load) consume(ctx context.Context, i int) error {
	group := "permanent"
	if i%2 == 1 {
		group = fmt.Sprint("temporary ", i)
	}
	c, err := l.kafka(kgo.ConsumerGroup(group), kgo.ConsumeTopics("events", "payments"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return err
	}
	if err = c.PollFetches(ctx).Err(); err == nil {
		err = c.CommitUncommittedOffsets(ctx)
	}
	if c.Close(); group != "permanent" {
		_, deleteErr := kadm.NewClient(l.producer).DeleteGroup(ctx, group)
		err = errors.Join(err, deleteErr)
	}
	return err
}

// transfer commits to several partitions, with claims on a unique column. Every few steps it makes the alert fire for a new instance.
func (l *load) transfer(_ context.Context, i int) error {
	balance := 1 - 2*(i/3%2)
	return l.sql(`BEGIN; UPDATE accounts SET balance = %d, code = %d WHERE id = 1; UPDATE accounts SET balance = %d WHERE id > 1; INSERT INTO inserted VALUES (%[3]d); COMMIT`,
		balance, i/6, i)
}

func (l *load) query(_ context.Context, i int) error {
	return l.sql(`INSERT INTO inserted VALUES (%d); SELECT count(*) FROM events; SELECT * FROM events WHERE at > now() - INTERVAL '1 second'; SELECT * FROM kinds`, i)
}

// churn creates, uses and drops objects of several kinds, with new names each time.
func (l *load) churn(_ context.Context, i int) (err error) {
	for _, statement := range []string{
		`CREATE STREAM NAME_s (id BIGINT)`,
		`CREATE TABLE NAME_t (id BIGINT PRIMARY KEY, n BIGINT)`,
		`CREATE INDEX ON NAME_t (n)`,
		`CREATE MATERIALIZED VIEW NAME_v AS SELECT s.id, count(*) AS n FROM NAME_s s JOIN NAME_t t USING (id) GROUP BY s.id`,
		`CREATE RECEIVER NAME_h WITH (type = 'webhook', url = '` + l.hook + `/alerts')`,
		`CREATE ALERT NAME_a WITH (notify = 'NAME_h') AS SELECT id FROM NAME_t WHERE id = 1`,
		`CREATE SINK NAME_k FROM NAME_v WITH (connector = 'webhook', url = '` + l.hook + `/sink')`,
		`CREATE ROLE NAME_r`,
		`GRANT SELECT ON NAME_v TO NAME_r`,
		`INSERT INTO NAME_s SELECT generate_series(1, 20)`,
		`INSERT INTO NAME_t SELECT i, i FROM generate_series(1, 20) AS g (i)`,
		`SELECT count(*) FROM NAME_v, NAME_s`,
	} {
		if err == nil {
			err = l.sql("%s", strings.ReplaceAll(statement, "NAME", fmt.Sprint("churn_", i)))
		}
	}
	// The previous steps' objects too, in case a node was killed while they were dropped.
	for k := max(i-2, 0); k <= i; k++ {
		for _, statement := range []string{
			`DROP SINK IF EXISTS NAME_k`, `DROP ALERT IF EXISTS NAME_a`, `DROP RECEIVER IF EXISTS NAME_h`,
			`DROP STREAM IF EXISTS NAME_s CASCADE`, `DROP TABLE IF EXISTS NAME_t CASCADE`, `DROP ROLE IF EXISTS NAME_r`,
		} {
			err = errors.Join(err, l.sql("%s", strings.ReplaceAll(statement, "NAME", fmt.Sprint("churn_", k))))
		}
	}
	return err
}
