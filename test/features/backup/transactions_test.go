package backup_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// transactionalProducer returns a Kafka client that produces to the partitions that its records name.
func transactionalProducer(t *testing.T, n *process.Node, id string) *kgo.Client {
	return process.Kafka(t, kgo.SeedBrokers(n.Kafka), kgo.TransactionalID(id), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
}

func produceTo(ctx context.Context, kafka *kgo.Client, partition int, transaction string) error {
	return kafka.ProduceSync(ctx, &kgo.Record{Topic: "s", Partition: int32(partition), Value: fmt.Appendf(nil, `{"txn": %q}`, transaction)}).FirstErr()
}

// TestOpenKafkaTransaction restores a backup that has the first half of a transaction, whose producer then commits in the restored cluster.
func TestOpenKafkaTransaction(t *testing.T) {
	t.Parallel()
	n, archive := process.Start(t, "--partitions", "2"), t.TempDir()
	n.SQL("CREATE STREAM s (txn TEXT)")
	kafka := transactionalProducer(t, n, "producer")
	if err := errors.Join(kafka.BeginTransaction(), produceTo(t.Context(), kafka, 0, "torn")); err != nil {
		t.Fatal(err)
	}
	take(t, n, archive)
	if err := produceTo(t.Context(), kafka, 0, "torn"); err != nil {
		t.Fatal(err)
	}
	n.Kill()
	n.Dir = t.TempDir() // the producer finds the restored node at the same address
	run(t, 0, "restore", archive, "--live", "--data", n.Dir)
	n.Restart()
	if err := kafka.EndTransaction(t.Context(), kgo.TryCommit); err == nil {
		t.Error("the transaction commits without its second record")
	}
	next := transactionalProducer(t, n, "producer")
	if err := errors.Join(next.BeginTransaction(), produceTo(t.Context(), next, 0, "whole"), next.EndTransaction(t.Context(), kgo.TryCommit)); err != nil {
		t.Fatal(err)
	}
	n.Await("SELECT txn FROM s", "[[whole]]")
}

// TestBackupsDuringKafkaTransactions restores backups of a cluster whose commits hold partitions at different ticks. Each must have
// all of a Kafka transaction or none of it, and none may stay open.
func TestBackupsDuringKafkaTransactions(t *testing.T) {
	t.Parallel()
	const partitions, records = 4, 3
	old, archive := process.Start(t, "--partitions", fmt.Sprint(partitions)), t.TempDir()
	old.SQL("CREATE STREAM s (txn TEXT)")
	ctx, stop := context.WithCancel(t.Context())
	var producers sync.WaitGroup
	for p := range 6 {
		kafka := transactionalProducer(t, old, fmt.Sprint("producer", p))
		producers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				err := kafka.BeginTransaction()
				for r := range records { // half of the producers use one partition, whose commit has no tick of its own
					err = errors.Join(err, produceTo(t.Context(), kafka, (i+r*(p%2))%partitions, fmt.Sprint(p, "/", i)))
				}
				if err := errors.Join(err, kafka.EndTransaction(t.Context(), kgo.TryCommit)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	old.Await("SELECT count(*) > 20 FROM s", "[[t]]")
	var backups []string
	for range testsize.Pick(2, 40) {
		b, _ := take(t, old, archive)
		backups = append(backups, b.Backup)
	}
	stop()
	producers.Wait()
	old.Kill()
	for _, id := range backups {
		n, _ := restored(t, archive, "--backup", id)
		awaitNoOpenTransaction(t, n)
		n.Expect(fmt.Sprintf("SELECT txn, count(*) FROM s GROUP BY txn HAVING count(*) <> %d", records), "[]")
		n.Kill()
	}
}

func awaitNoOpenTransaction(t *testing.T, n *process.Node) {
	kafka, err := kadm.NewOptClient(kgo.SeedBrokers(n.Kafka))
	if err != nil {
		t.Fatal(err)
	}
	defer kafka.Close()
	process.Eventually(t, func() error {
		stable, err := kafka.ListCommittedOffsets(t.Context(), "s")
		ends, err2 := kafka.ListEndOffsets(t.Context(), "s")
		if err := errors.Join(err, err2, stable.Error(), ends.Error()); err != nil {
			return err
		}
		for p, end := range ends["s"] {
			if at := stable["s"][p].Offset; at != end.Offset {
				return fmt.Errorf("partition %d has a transaction that is open since offset %d", p, at)
			}
		}
		return nil
	})
}
