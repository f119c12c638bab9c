package privileges

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/test/kit/systems"
)

func row(id, v int) client.KeyValue {
	return client.KeyValue{Key: fmt.Append(nil, id), Value: fmt.Appendf(nil, `{"id":%d,"v":%d}`, id, v)}
}

func denied(err error) bool {
	return errors.Is(err, kerr.TopicAuthorizationFailed) || err != nil && strings.Contains(err.Error(), "GRANT UPDATE ON")
}

// Clients of every protocol race to insert the same keys. Exactly one may win each key, and its value must stay.
func TestInsertOnlyRace(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.admin.do(createAcc)
	c.role("app", "INSERT ON acc")
	var racers []route
	for _, r := range routes {
		if r.records {
			racers = append(racers, r, r)
		}
	}
	users := make([]*user, len(racers))
	for i := range users {
		users[i] = c.as("app")
	}
	winners := map[int]string{}
	for range systems.Steps(t, 10) {
		key, results := int(lastKey.Add(1)), make([]error, len(racers))
		var all sync.WaitGroup
		for i, r := range racers {
			all.Go(func() { results[i] = r.do(users[i], operation{record: fmt.Sprintf(`{"id":%%d,"v":%d}`, i)}, key) })
		}
		all.Wait()
		for i, err := range results {
			switch {
			case err == nil && winners[key] != "":
				t.Errorf("key %d: %s succeeded, and so did racer %s", key, racers[i].name, winners[key])
			case err == nil:
				winners[key] = fmt.Sprint(i)
			case !denied(err):
				t.Errorf("key %d: %s: %v", key, racers[i].name, err)
			}
		}
		if got := c.rows()[key]; got == "" || got != winners[key] {
			t.Errorf("key %d has the value of racer %q, but racer %q won", key, got, winners[key])
		}
	}
}

func TestInsertOnly(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.admin.do(createAcc)
	c.admin.do("INSERT INTO acc VALUES (1, 0)")
	app := c.role("app", "INSERT ON acc")
	expect := func(t *testing.T, key int, want string) {
		t.Helper()
		if got := c.rows()[key]; got != want {
			t.Errorf("row %d has v = %q, want %q", key, got, want)
		}
	}

	t.Run("a refused request stores nothing, is audited, and succeeds after the recommended grant", func(t *testing.T) {
		for _, body := range []string{`{"id":2,"v":1}` + "\n" + `{"id":1,"v":1}`, `{"id":2,"v":1}` + "\n" + `{"id":2,"v":2}`} {
			if status, text := app.http("/ingest/acc", body); status != http.StatusForbidden || !strings.Contains(text, "GRANT UPDATE ON acc TO app") {
				t.Errorf("%s: %d %s", body, status, text)
			}
		}
		expect(t, 2, "")
		c.admin.awaits("SELECT role, action, object FROM _audit WHERE outcome LIKE '%GRANT UPDATE%'", "app|APPEND|acc", true)
		c.admin.do("GRANT UPDATE ON acc TO app")
		must(t, produce(app, "acc", row(1, 5)))
		c.admin.do("REVOKE UPDATE ON acc FROM app")
		expect(t, 1, "5")
	})
	t.Run("a retry is not an overwrite", func(t *testing.T) {
		first := batchOf(row(10, 1), 0)
		for range 2 {
			_, err := app.grpc().AppendBatch(t.Context(), "acc", first)
			must(t, err)
		}
		next := batchOf(row(10, 2), 0)
		next.ProducerId, next.Sequence = first.ProducerId, 2
		if _, err := app.grpc().AppendBatch(t.Context(), "acc", next); !denied(err) {
			t.Errorf("the next batch with the same key: %v", err)
		}
		if _, err := app.grpc().AppendBatch(t.Context(), "acc", batchOf(row(11, 1), 1)); client.Reason(err) != "MISPLACED_KEY" {
			t.Errorf("a key in another partition: %v", err)
		}
		expect(t, 10, "1")
	})
	t.Run("a deleted key is new again", func(t *testing.T) {
		c.admin.do("INSERT INTO acc VALUES (20, 0)")
		c.admin.do("DELETE FROM acc WHERE id = 20")
		must(t, produce(app, "acc", row(20, 1)))
		expect(t, 20, "1")
	})
	t.Run("a composite key is compared by value", func(t *testing.T) {
		c.admin.do("CREATE TABLE pair (a TEXT, n NUMERIC, v INT, PRIMARY KEY (n, a)); GRANT INSERT ON pair TO app")
		must(t, produce(app, "pair", client.KeyValue{Value: []byte(`{"a":"","n":1.5}`)}, client.KeyValue{Value: []byte(`{"a":"x","n":1.5}`)}, client.KeyValue{Value: []byte(`dead letter`)}))
		if err := pageError(app.http("/ingest/pair", `{"a":"x","n":"1.50","v":1}`)); !denied(err) {
			t.Errorf("the same key in another spelling: %v", err)
		}
	})
	t.Run("Avro records are inspected with the schema that they bring", func(t *testing.T) {
		const schema = `{"schema":"{\"type\":\"record\",\"name\":\"r\",\"fields\":[{\"name\":\"id\",\"type\":\"long\"},{\"name\":\"v\",\"type\":\"long\"}]}"}`
		c.admin.do("CREATE TABLE typed (id BIGINT PRIMARY KEY, v BIGINT) WITH (format = 'avro'); GRANT INSERT ON typed TO app")
		if status, text := c.admin.http("/subjects/typed-value/versions", schema); !strings.Contains(text, `"id":1`) {
			t.Fatal(status, text)
		}
		send := func(schemaID, id, v byte) error {
			return app.kafka().ProduceSync(app.context(), &kgo.Record{Topic: "typed", Key: fmt.Append(nil, id), Value: []byte{0, 0, 0, 0, schemaID, id << 1, v << 1}}).FirstErr()
		}
		must(t, send(1, 1, 1))
		if overwrite, unregistered := send(1, 1, 2), send(2, 1, 3); !denied(overwrite) || unregistered == nil {
			t.Errorf("an overwrite: %v; with an unregistered schema: %v", overwrite, unregistered)
		}
		c.admin.awaits("SELECT id, v FROM typed", "1|1", true)
	})
	t.Run("a steady privileged writer does not starve the role", func(t *testing.T) {
		stop, admin := make(chan struct{}), c.as("admin")
		var writer sync.WaitGroup
		writer.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					_ = produce(admin, "acc", row(30, 0), row(31, 0), row(32, 0), row(33, 0), row(34, 0), row(35, 0), row(36, 0)) // it is only load
				}
			}
		})
		defer writer.Wait()
		defer close(stop)
		var many []client.KeyValue
		for id := range 5000 {
			many = append(many, row(1000+id, 1))
		}
		must(t, produce(app, "acc", many...))
	})
	t.Run("DeleteRecords needs ownership", func(t *testing.T) {
		c.admin.do("CREATE STREAM events (a INT); GRANT ALL ON events TO app")
		deleted, err := kadm.NewClient(app.kafka()).DeleteRecords(t.Context(), kadm.Offsets{"events": {0: {Topic: "events", At: -1}}})
		if must(t, err); !errors.Is(deleted.Error(), kerr.TopicAuthorizationFailed) {
			t.Error(deleted.Error())
		}
	})
	t.Run("Kafka's Write ACL on a table allows upserts", func(t *testing.T) {
		writer := c.role("writer")
		_, err := kadm.NewClient(c.admin.kafka()).CreateACLs(t.Context(), kadm.NewACLs().Allow("User:writer").Topics("acc").Operations(kadm.OpWrite).ResourcePatternType(kadm.ACLPatternLiteral))
		must(t, err)
		must(t, kafkaProduce(writer, row(1, 6)))
	})
}

// batchOf makes the first batch of an idempotent producer. shift moves it away from its key's partition.
func batchOf(r client.KeyValue, shift uint32) *millracev1.Batch {
	var b formats.BatchBuilder
	b.Add(r.Key, true, r.Value)
	return &millracev1.Batch{Partition: (uint32(ring.Partition(r.Key, 4)) + shift) % 4, Count: 1, UncompressedBytes: uint32(len(b.Payload())),
		Crc32C: formats.Checksum(b.Payload()), Payload: b.Payload(), ProducerId: uint64(lastKey.Add(1)), Sequence: 1}
}

// The rows of a Kafka transaction appear at its commit, so their keys must stay free until then, even across a restart.
func TestInsertOnlyTransactionReservesItsKeys(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.admin.do(createAcc)
	app := c.role("app", "INSERT ON acc")
	begin := func(id string, r client.KeyValue) (*kgo.Client, func(client.KeyValue) error) {
		cl := app.kafka(kgo.TransactionalID(id))
		send := func(r client.KeyValue) error {
			return cl.ProduceSync(app.context(), &kgo.Record{Topic: "acc", Key: r.Key, Value: r.Value}).FirstErr()
		}
		must(t, cl.BeginTransaction())
		must(t, send(r))
		return cl, send
	}
	expectReserved := func(key int) {
		t.Helper()
		if _, err := c.admin.try("SET statement_timeout = '500ms'; INSERT INTO acc VALUES (%d, 2)", key); err == nil {
			t.Errorf("another client inserted the reserved key %d", key)
		}
		c.admin.do("RESET statement_timeout")
	}
	for key, restart := range []bool{false, true} {
		cl, _ := begin(fmt.Sprint("t", key), row(key, 1))
		if restart {
			c.Restart()
			c.admin = c.as("admin")
		} else {
			c.admin.do("INSERT INTO acc SELECT n, 0 FROM generate_series(100, 120) AS n") // other keys are not held
		}
		expectReserved(key)
		must(t, cl.EndTransaction(app.context(), kgo.TryCommit))
		c.admin.awaits(fmt.Sprint("SELECT v FROM acc WHERE id = ", key), "1", true)
	}
	cl, send := begin("twice", row(5, 1))
	if err := send(row(5, 2)); !denied(err) {
		t.Errorf("the same key twice in a transaction: %v", err)
	}
	must(t, cl.EndTransaction(app.context(), kgo.TryAbort))
	c.admin.do("INSERT INTO acc VALUES (5, 3)") // the abort has released the key

	cl, _ = begin("revoked", row(6, 1))
	c.admin.do("REVOKE INSERT ON acc FROM app; CREATE TABLE other (id INT PRIMARY KEY)")
	expectReserved(6)                        // the transaction can still commit
	c.admin.do("GRANT INSERT ON acc TO app") // no other change of the catalog follows
	must(t, cl.EndTransaction(app.context(), kgo.TryAbort))
	begin("granted", row(7, 1))
	expectReserved(7)
}
