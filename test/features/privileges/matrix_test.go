package privileges

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/access"
)

// The matrix crosses roles, privileges, operations and protocols. A model says which cells are allowed; oracle_test.go checks the model against PostgreSQL.

// subject is a role with the statements that give it its privileges on the table acc. They are valid in PostgreSQL too.
type subject struct {
	name  string
	has   access.Privilege
	setup string
}

const dml = access.Select | access.Insert | access.Update | access.Delete

// subjects returns a role for every subset of the four privileges, and one for each other way to have or lose privileges.
func subjects() []subject {
	all := []subject{
		{"boss", dml, "ALTER ROLE boss SUPERUSER"},
		{"keeper", dml, "ALTER TABLE acc OWNER TO keeper"},
		{"all_reader", access.Select, "GRANT pg_read_all_data TO all_reader"},
		{"all_writer", dml &^ access.Select, "GRANT pg_write_all_data TO all_writer"},
		{"watcher", 0, "GRANT pg_monitor TO watcher"},
		{"member", access.Insert | access.Update, "CREATE ROLE inner_group; CREATE ROLE outer_group; GRANT UPDATE ON acc TO outer_group; " +
			"GRANT outer_group TO inner_group; GRANT inner_group TO member; GRANT INSERT ON acc TO member"},
		{"former_member", access.Insert, "CREATE ROLE team; GRANT ALL ON acc TO team; GRANT team TO former_member; GRANT INSERT ON acc TO former_member; REVOKE team FROM former_member"},
		{"revoked", access.Select | access.Insert, "GRANT ALL ON acc TO revoked; REVOKE UPDATE, DELETE, TRUNCATE ON acc FROM revoked"},
		{"nobody", 0, "SELECT 1"},
	}
	for has := access.Privilege(1); has <= dml; has++ {
		name := "has_" + strings.ToLower(strings.ReplaceAll(has.String(), ", ", "_"))
		all = append(all, subject{name, has, fmt.Sprintf("GRANT %s ON acc TO %s", has, name)})
	}
	return all
}

const createAcc = "CREATE TABLE acc (id BIGINT PRIMARY KEY, v BIGINT)"

// operation is an effect on one row. Rows that exist start with v = 0, and operations write v = 1.
type operation struct {
	name   string
	exists bool   // the row, before
	after  string // its v afterwards; empty: it does not exist
	// sql is the operation as a statement, with %d for the key, and sqlNeeds are the privileges for it.
	sql      string
	sqlNeeds access.Privilege
	// record is the operation as a record, and recordNeeds are the privileges for it. A tombstone has no value.
	record      string
	recordNeeds access.Privilege
}

const tombstone = "tombstone"

var operations = []operation{
	{"read", true, "0", "SELECT v FROM acc WHERE id = %d", access.Select, "", 0},
	{"insert", false, "1", "INSERT INTO acc VALUES (%d, 1)", access.Insert, `{"id":%d,"v":1}`, access.Insert},
	{"upsert", true, "1", "INSERT INTO acc VALUES (%d, 1) ON CONFLICT (id) DO UPDATE SET v = 1", dml &^ access.Delete, `{"id":%d,"v":1}`, access.Insert | access.Update},
	{"update", true, "1", "UPDATE acc SET v = 1 WHERE id = %d", access.Select | access.Update, `{"id":"%d","v":1}`, access.Insert | access.Update},
	{"delete", true, "", "DELETE FROM acc WHERE id = %d", access.Select | access.Delete, `{"id":%d,"_deleted":true}`, access.Insert | access.Delete},
	{tombstone, true, "", "", 0, tombstone, access.Insert | access.Delete},
}

// route performs operations by one protocol.
type route struct {
	name    string
	records bool     // it sends operation.record, and otherwise operation.sql
	only    []string // the operations that it can express; nil: all
	do      func(u *user, op operation, key int) error
}

func (op operation) keyValue(key int) client.KeyValue {
	if op.record == tombstone {
		return client.KeyValue{Key: []byte(strconv.Itoa(key))}
	}
	return client.KeyValue{Key: []byte(strconv.Itoa(key)), Value: fmt.Appendf(nil, op.record, key)}
}

var reading = []string{"read"}

var routes = []route{
	{"PostgreSQL", false, nil, func(u *user, op operation, key int) error {
		_, err := u.try(op.sql, key)
		return err
	}},
	{"COPY FROM", false, []string{"insert"}, func(u *user, _ operation, key int) error {
		_, err := u.postgres().CopyFrom(u.context(), strings.NewReader(fmt.Sprintf("%d\t1\n", key)), "COPY acc FROM STDIN")
		return err
	}},
	{"COPY TO", false, reading, func(u *user, _ operation, _ int) error {
		_, err := u.postgres().CopyTo(u.context(), io.Discard, "COPY acc TO STDOUT")
		return err
	}},
	{"gRPC SQL", false, nil, func(u *user, op operation, key int) error {
		_, err := u.grpc().Exec(u.context(), fmt.Sprintf(op.sql, key))
		return err
	}},
	{"console worksheet", false, nil, func(u *user, op operation, key int) error {
		return pageError(http.StatusOK, u.worksheet(fmt.Sprintf(op.sql, key)))
	}},
	{"console download", false, reading, func(u *user, op operation, key int) error {
		return pageError(u.http("/sql/csv?q="+url.QueryEscape(fmt.Sprintf(op.sql, key)), ""))
	}},
	{"console record", false, reading, func(u *user, _ operation, _ int) error { return pageError(u.http("/streams/acc/0/0", "")) }},
	{"gRPC Read", false, reading, func(u *user, _ operation, _ int) error {
		for _, err := range u.grpc().Read(u.context(), "acc") {
			return err
		}
		return errors.New("no record")
	}},
	{"gRPC Subscribe", false, reading, func(u *user, _ operation, _ int) error {
		for _, err := range u.grpc().Subscribe(u.context(), "acc") {
			return err
		}
		return errors.New("no change")
	}},
	{"Kafka Fetch", false, reading, func(u *user, _ operation, _ int) error {
		cl := u.kafka(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"acc": {0: kgo.NewOffset().At(0)}}))
		defer cl.Close()
		return cl.PollFetches(u.context()).Err()
	}},
	{"gRPC batch", true, nil, func(u *user, op operation, key int) error { return appendBatch(u, op.keyValue(key)) }},
	{"gRPC AppendTogether", true, nil, func(u *user, op operation, key int) error {
		_, err := u.grpc().AppendTogether(u.context(), client.StreamRecords{Stream: "acc", Records: []client.KeyValue{op.keyValue(key)}})
		return err
	}},
	{"HTTP ingest", true, []string{"insert", "upsert", "update", "delete"}, func(u *user, op operation, key int) error {
		return pageError(u.http("/ingest/acc", string(op.keyValue(key).Value)))
	}},
	{"Kafka Produce", true, nil, func(u *user, op operation, key int) error { return kafkaProduce(u, op.keyValue(key)) }},
	{"Kafka Connect envelope", true, nil, func(u *user, op operation, key int) error {
		r := op.keyValue(key)
		r.Value = fmt.Appendf(nil, `{"schema":null,"payload":%s}`, cmp.Or(string(r.Value), "null"))
		return kafkaProduce(u, r)
	}},
	{"Kafka transaction", true, nil, func(u *user, op operation, key int) error {
		id := fmt.Sprint("txn", lastKey.Add(1))
		cl := u.kafka(kgo.TransactionalID(id))
		defer cl.Close()
		if err := cl.BeginTransaction(); err != nil {
			return err
		}
		r := op.keyValue(key)
		if err := cl.ProduceSync(u.context(), &kgo.Record{Topic: "acc", Key: r.Key, Value: r.Value}).FirstErr(); err != nil {
			return err
		}
		// As in Kafka, the commit is acknowledged before its records take effect.
		for err := cl.EndTransaction(u.context(), kgo.TryCommit); ; {
			if err != nil {
				return err
			}
			var described kadm.DescribedTransactions
			if described, err = kadm.NewClient(cl).DescribeTransactions(u.context(), id); described[id].State == "CompleteCommit" {
				return nil
			}
			err = cmp.Or(err, described[id].Err)
		}
	}},
}

// appendBatch is one request of client.Producer, which would retry a refusal for some seconds in case a GRANT is on its way.
func appendBatch(u *user, r client.KeyValue) error {
	_, err := u.grpc().AppendBatch(u.context(), "acc", batchOf(r, 0))
	return err
}

func produce(u *user, table string, records ...client.KeyValue) error {
	p, err := u.grpc().Producer(u.context(), table)
	if err != nil {
		return err
	}
	for _, r := range records {
		err = cmp.Or(err, p.Send(u.context(), r.Key, r.Value, nil))
	}
	return cmp.Or(p.Close(u.context()), err)
}

func kafkaProduce(u *user, r client.KeyValue) error {
	cl := u.kafka()
	defer cl.Close()
	return cl.ProduceSync(u.context(), &kgo.Record{Topic: "acc", Key: r.Key, Value: r.Value}).FirstErr()
}

// pageError turns a response into an error. The console shows a statement's error in a page with status 200.
func pageError(status int, body string) error {
	if at := strings.Index(body, `role="alert"`); at >= 0 {
		return errors.New(body[at:min(len(body), at+300)])
	}
	if status/100 != 2 {
		return fmt.Errorf("HTTP %d: %s", status, body[max(0, strings.Index(body, "<main")):])
	}
	return nil
}

// cell is one combination, with a row of its own.
type cell struct {
	subject subject
	route   route
	op      operation
	key     int
}

func (c cell) lacks() access.Privilege {
	if c.route.records {
		return c.op.recordNeeds &^ c.subject.has
	}
	return c.op.sqlNeeds &^ c.subject.has
}

func (c cell) String() string {
	return fmt.Sprintf("%s, %s by %s", c.subject.name, c.op.name, c.route.name)
}

// judge compares the result of a cell's operation with the model. A refusal must name a missing grant, except that Kafka clients show only the code.
func (c cell) judge(err error) string {
	switch {
	case c.lacks() == 0 && err != nil:
		return fmt.Sprintf("%s: %v", c, err)
	case c.lacks() == 0 || errors.Is(err, kerr.TopicAuthorizationFailed):
		return ""
	case err == nil:
		return fmt.Sprintf("%s: succeeded without %s", c, c.lacks())
	}
	for p := range strings.SplitSeq(c.lacks().String(), ", ") {
		if strings.Contains(explain(err), "GRANT "+p) {
			return ""
		}
	}
	return fmt.Sprintf("%s: the refusal does not recommend a grant of %s: %s", c, c.lacks(), explain(err))
}

var lastKey atomic.Int64

// runMatrix runs every cell, the roles concurrently, and returns the deviations from the model: in the answers and in the table's rows.
func runMatrix(c *cluster, subjects []subject, routes []route) (cells []cell, wrong []string) {
	var rows []string
	for _, s := range subjects {
		for _, r := range routes {
			for _, op := range operations {
				if r.records && op.record == "" || !r.records && op.sql == "" || r.only != nil && !slices.Contains(r.only, op.name) {
					continue
				}
				cells = append(cells, cell{s, r, op, int(lastKey.Add(1))})
				if op.exists {
					rows = append(rows, fmt.Sprintf("(%d, 0)", cells[len(cells)-1].key))
				}
			}
		}
	}
	c.admin.do("INSERT INTO acc VALUES %s", strings.Join(rows, ", "))
	verdicts := make([]string, len(cells))
	var all sync.WaitGroup
	for _, s := range subjects {
		all.Go(func() {
			u := c.as(s.name)
			for i, x := range cells {
				if x.subject.name == s.name {
					verdicts[i] = x.judge(x.route.do(u, x.op, x.key))
				}
			}
		})
	}
	all.Wait()
	got := c.rows()
	for _, x := range cells {
		want := x.op.after
		if x.lacks() != 0 {
			want = map[bool]string{true: "0"}[x.op.exists]
		}
		if v := got[x.key]; v != want {
			verdicts = append(verdicts, fmt.Sprintf("%s: the row has v = %q, want %q", x, v, want))
		}
	}
	return cells, slices.DeleteFunc(verdicts, func(v string) bool { return v == "" })
}

// rows returns v by id, including every acknowledged append. A DELETE that matches nothing waits for a current tick, unless it names a
// single key, in which case it consults only that key's partition.
func (c *cluster) rows() map[int]string {
	c.admin.do("DELETE FROM acc WHERE id < 0")
	out := map[int]string{}
	for line := range strings.Lines(c.admin.do("SELECT id, v FROM acc")) {
		id, v, _ := strings.Cut(strings.TrimSpace(line), "|")
		key, err := strconv.Atoi(id)
		must(c.t, err)
		out[key] = v
	}
	return out
}

// setUp returns the statements that create the subjects.
func setUp(subjects []subject) string {
	var text strings.Builder
	for _, s := range subjects {
		fmt.Fprintf(&text, "CREATE ROLE %s LOGIN PASSWORD '%s'; %s; ", s.name, password, s.setup)
	}
	return text.String()
}

func TestPrivilegeMatrix(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.admin.do(createAcc)
	c.admin.do("%s", setUp(subjects()))
	cells, wrong := runMatrix(c, subjects(), routes)
	t.Logf("%d cells, %d deviations", len(cells), len(wrong))
	for _, w := range wrong[:min(len(wrong), 20)] {
		t.Error(w)
	}

	// The matrix must notice a protocol that checks nothing, one that refuses but writes, and one that acknowledges but does not write.
	insertOnly := []subject{{name: "has_insert", has: access.Insert}}
	for name, do := range map[string]func(*user, operation, int) error{
		"unchecked": func(_ *user, op operation, key int) error { return appendBatch(c.admin, op.keyValue(key)) },
		"checked too late": func(u *user, op operation, key int) error {
			return cmp.Or(appendBatch(u, op.keyValue(key)), appendBatch(c.admin, op.keyValue(key)))
		},
		"dropped": func(u *user, op operation, key int) error {
			if !op.exists {
				return nil
			}
			return appendBatch(u, op.keyValue(key))
		},
	} {
		if _, wrong := runMatrix(c, insertOnly, []route{{name, true, nil, do}}); len(wrong) == 0 {
			t.Errorf("the planted mistake %q was not found", name)
		}
	}
}
