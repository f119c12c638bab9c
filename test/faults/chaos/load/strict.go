package load

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc/status"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/faults/chaos/check"
	"github.com/millrace/millrace/test/faults/chaos/cluster"
)

// A register is a row of the table cells, or the highest value of a key in the stream marks. Each has one writer, which uses one protocol and any
// node. Readers pass no tick, so only consistency = 'strict' makes their history linearizable.

var registerSchema = []string{
	`CREATE TABLE cells (k BIGINT PRIMARY KEY, v BIGINT)`,
	`CREATE MATERIALIZED VIEW cells_copy AS SELECT k, max(v) AS v FROM cells GROUP BY k`,
	`CREATE STREAM marks (k BIGINT, v BIGINT) WITH (format = 'json')`,
	`CREATE MATERIALIZED VIEW marks_max AS SELECT k, max(v) AS v FROM marks GROUP BY k`,
}

const (
	// registerLife is how long a set of registers is used. The checker's memory grows with the square of a register's history.
	registerLife = 20 * time.Second
	// registersPerSet exceeds the number of writers.
	registersPerSet = 100
	// A read gives up early, so that further reads reach a node that is paused or isolated.
	writePatience, readPatience = 5 * time.Second, time.Second
)

// registerWriter is one way to write a register.
type registerWriter struct {
	name   string
	table  bool // the register is in cells
	access check.Access
	write  writeRegister
}

var registerWriters = []registerWriter{
	{"upsert", true, check.Set, bySQL("INSERT INTO cells VALUES (%d, %d) ON CONFLICT (k) DO UPDATE SET v = excluded.v")},
	{"transaction", true, check.Set, bySQL("BEGIN; INSERT INTO cells VALUES (%d, %d), (-%[1]d, %[2]d) ON CONFLICT (k) DO UPDATE SET v = excluded.v; " +
		"INSERT INTO marks VALUES (-1, 0); COMMIT")},
	{"gRPC append", true, check.Set, byAppend("cells")},
	{"insert", false, check.Raise, bySQL("INSERT INTO marks VALUES (%d, %d)")},
	{"gRPC append", false, check.Raise, byAppend("marks")},
	{"HTTP ingest", false, check.Raise, byHTTP},
	{"Kafka produce", false, check.Raise, byKafka(0)},
	{"Kafka transaction in one partition", false, check.Raise, byKafka(1)},
	{"Kafka transaction in two partitions", false, check.Raise, byKafka(2)},
}

// registerClient is the state of one writer.
type registerClient struct {
	l     *Load
	kafka *kgo.Client // nil until it is needed, and after an error
}

func (w *registerClient) close() {
	if w.kafka != nil {
		w.kafka.Close()
		w.kafka = nil
	}
}

type writeRegister = func(ctx context.Context, w *registerClient, n *cluster.Node, k, v int64) error

func registerJSON(k, v int64) []byte { return fmt.Appendf(nil, `{"k":%d,"v":%d}`, k, v) }

func bySQL(format string) writeRegister {
	return func(ctx context.Context, w *registerClient, n *cluster.Node, k, v int64) error {
		_, _, err := execute(ctx, n, nil, fmt.Sprintf(format, k, v), w.l.made)
		return err
	}
}

func byAppend(stream string) writeRegister {
	return func(ctx context.Context, _ *registerClient, n *cluster.Node, k, v int64) error {
		conn, err := direct(n)
		if err != nil {
			return err
		}
		defer conn.Close()
		records := &millracev1.Records{Records: []*millracev1.Record{{Value: registerJSON(k, v)}}}
		_, err = millracev1.NewIngestClient(conn).Append(ctx, &millracev1.AppendRequest{Stream: stream, Records: records})
		return err
	}
}

func byHTTP(ctx context.Context, _ *registerClient, n *cluster.Node, k, v int64) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+n.HTTP()+"/ingest/marks", strings.NewReader(string(registerJSON(k, v))))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("status %d", resp.StatusCode)
	}
	return nil
}

// byKafka writes in a transaction with a number of partitions, or without a transaction if that is 0.
func byKafka(partitions int) writeRegister {
	return func(ctx context.Context, w *registerClient, _ *cluster.Node, k, v int64) (err error) {
		if w.kafka == nil {
			options := []kgo.Opt{kgo.DefaultProduceTopic("marks"), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0)}
			if partitions > 0 {
				options = append(options, kgo.TransactionalID(fmt.Sprint("marks-", partitions)), kgo.TransactionTimeout(20*time.Second))
			}
			if w.kafka, err = w.l.kafkaClient(options...); err != nil {
				return err
			}
		}
		if partitions > 0 {
			if err := w.kafka.BeginTransaction(); err != nil {
				return err
			}
		}
		count, first := max(partitions, 1), rand.IntN(cluster.Partitions)
		results := make(chan error, count)
		for i := range count {
			record := &kgo.Record{Partition: int32((first + i) % cluster.Partitions), Value: registerJSON(k, v)}
			w.kafka.Produce(ctx, record, func(_ *kgo.Record, err error) { results <- err })
		}
		for range count {
			select {
			case failure := <-results:
				err = cmp.Or(err, failure)
			case <-ctx.Done(): // an idempotent producer does not give up a batch that it has sent
				return ctx.Err()
			}
		}
		if err != nil || partitions == 0 {
			return err
		}
		return w.kafka.EndTransaction(ctx, kgo.TryCommit)
	}
}

// registerOf returns the register that a writer uses now.
func (l *Load) registerOf(writer int) int64 {
	return (1+int64(l.Registers.Now()/registerLife))*registersPerSet + int64(writer)
}

func (l *Load) anyNode() *cluster.Node {
	nodes := l.c.Nodes()
	return nodes[rand.IntN(len(nodes))]
}

// writeRegisters runs one writer until ctx ends. It reads after each write, because a stale read is most likely then.
func (l *Load) writeRegisters(ctx context.Context, writer int) {
	how, w := registerWriters[writer], &registerClient{l: l}
	defer w.close()
	for v := int64(1); ctx.Err() == nil; v++ {
		n, k, called := l.anyNode(), l.registerOf(writer), l.Registers.Now()
		try, cancel := context.WithTimeout(ctx, writePatience)
		err := how.write(try, w, n, k, v)
		returned := l.Registers.Now()
		if cancel(); err != nil {
			returned = check.Never
			l.failures.add("register write: " + how.name)
			w.close()
		}
		l.Registers.Add(check.RegisterOp{Register: k, Access: how.access, Value: v, How: how.name + " on " + n.Name}, called, returned)
		l.readRegister(ctx, l.anyNode(), k)
		sleep(ctx, rand.N(300*time.Millisecond))
	}
}

// readRegisters reads through one node until ctx ends, also while that node is isolated or paused.
func (l *Load) readRegisters(ctx context.Context, node int) {
	for ctx.Err() == nil {
		nodes := l.c.Nodes()
		l.readRegister(ctx, nodes[node%len(nodes)], l.registerOf(rand.IntN(len(registerWriters))))
		sleep(ctx, rand.N(60*time.Millisecond))
	}
}

// readRegister reads a register by a random path.
func (l *Load) readRegister(ctx context.Context, n *cluster.Node, k int64) {
	queries := []string{
		"SELECT max(v) FROM marks WHERE k = %d", "SELECT v FROM marks_max WHERE k = %d", "SELECT max(v) FROM marks_max WHERE k + 0 = %d",
	}
	if registerWriters[k%registersPerSet].table {
		queries = []string{
			"SELECT v FROM cells WHERE k = %d", "SELECT max(v) FROM cells WHERE k + 0 = %d", "SELECT v FROM cells_copy WHERE k = %d",
		}
	}
	frames := []string{"%s", "%s", "%s", inZone + "%s", "BEGIN; %s; COMMIT"}
	query := fmt.Sprintf(frames[rand.IntN(len(frames))], fmt.Sprintf(queries[rand.IntN(len(queries))], k))
	ctx, cancel := context.WithTimeout(ctx, readPatience)
	defer cancel()
	called := l.Registers.Now()
	rows, _, err := execute(ctx, n, nil, fmt.Sprintf("SET consistency = '%s'; %s", l.cfg.Consistency, query), 0)
	returned := l.Registers.Now()
	if err != nil {
		l.failures.add("register read: " + status.Code(err).String())
		return
	}
	op := check.RegisterOp{Register: k, Access: check.Get, How: query + " on " + n.Name}
	if len(rows) > 0 && rows[0] != "NULL" {
		if _, err := fmt.Sscan(string(rows[0]), &op.Value); err != nil || len(rows) > 1 {
			l.f.Add("answer", "%s returned %v", op.How, rows)
			return
		}
	}
	l.Registers.Add(op, called, returned)
}
