package backup_test

import (
	"encoding/base64"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/prototest"
	"github.com/millrace/millrace/test/kit/process"
)

func send(t *testing.T, n *process.Node, stream string, values ...string) {
	t.Helper()
	c, err := client.Dial(t.Context(), []string{n.GRPC})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	p, err := c.Producer(t.Context(), stream)
	for _, v := range values {
		if err == nil {
			err = p.Send(t.Context(), nil, []byte(v), nil)
		}
	}
	if err == nil {
		err = p.Close(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestRestoreOnly(t *testing.T) {
	t.Parallel()
	n, archive := process.Start(t, "--partitions", "2"), t.TempDir()
	descriptor := base64.StdEncoding.EncodeToString(prototest.Compile(t,
		`syntax = "proto3"; package test; message M { int64 id = 1; string name = 2; string gone = 3; string label = 4; string country = 5; int64 n = 6; }`))
	altered := map[string]string{
		"in_json": "STREAM %s (id BIGINT, gone TEXT, name TEXT)", "in_csv": "STREAM %s (id BIGINT, gone TEXT, name TEXT) WITH (format = 'csv')",
		"in_avro":     "STREAM %s (id BIGINT, gone TEXT, name TEXT) WITH (format = 'avro')",
		"in_protobuf": "STREAM %s (id BIGINT, gone TEXT, name TEXT) WITH (format = 'protobuf', message = 'test.M', descriptor = '" + descriptor + "')",
		"in_table":    "TABLE %s (id BIGINT PRIMARY KEY, gone TEXT, name TEXT)", "in_keyless": "TABLE %s (id BIGINT, gone TEXT, name TEXT)",
	}
	for name, create := range altered {
		alter := "ALTER " + strings.Fields(create)[0] + " " + name
		each(n, "CREATE "+fmt.Sprintf(create, name), "INSERT INTO "+name+" VALUES (1, 'x', 'one')",
			alter+" RENAME COLUMN name TO label", alter+" DROP COLUMN gone", "INSERT INTO "+name+" VALUES (2, 'two')",
			alter+" ADD COLUMN country TEXT DEFAULT 'US'", alter+" ADD COLUMN n BIGINT", "INSERT INTO "+name+" VALUES (3, 'three', 'FR', 7)")
	}
	send(t, n, "in_json", `{"id": 4, "unknown": true}`, "not JSON")
	each(n, "CREATE STREAM in_raw (value BYTEA) WITH (format = 'raw')", "INSERT INTO in_raw VALUES ('one')")

	n.SQL("CREATE STREAM revived (id BIGINT, bad BIGINT)")
	send(t, n, "revived", `{"id": 1, "bad": "x"}`, `{"id": 2}`)
	n.SQL("ALTER STREAM revived DROP COLUMN bad")

	each(n, "CREATE STREAM topic (value BYTEA) WITH (format = 'raw')", "CREATE STREAM over_topic (id BIGINT) WITH (format = 'json', topic = 'topic')")
	kafka := process.Kafka(t, kgo.SeedBrokers(n.Kafka))
	if err := kafka.ProduceSync(t.Context(), &kgo.Record{Topic: "topic", Value: []byte("\x00\x00\x00\x00\x01{\"id\": 1}")}).FirstErr(); err != nil {
		t.Fatal(err)
	}

	n.SQL("CREATE STREAM widened (k BIGINT, step BIGINT) WITH (key = 'k')")
	for step, width := range []int{3, 7, 0} {
		n.SQL("INSERT INTO widened SELECT generate_series(1, 50), %d", step)
		if width > 0 {
			n.SQL("ALTER STREAM widened SET (partitions = %d)", width)
		}
	}
	each(n, "CREATE TABLE big (id BIGINT PRIMARY KEY)", "INSERT INTO big SELECT generate_series(1, 50000)")
	each(n, "CREATE SCHEMA app", "CREATE TABLE app.wide (id BIGINT PRIMARY KEY, v TEXT)", "INSERT INTO app.wide SELECT generate_series(1, 4), repeat('x', 600000)")
	take(t, n, archive)

	restoreOnly := func(t *testing.T, name string) (stdout string) {
		stdout, _ = run(t, 0, "restore", archive, "--only", name, "--as", name+"_old", "--addr", n.GRPC)
		n.Expect("SELECT * FROM "+name+"_old ORDER BY 1, "+name+"_old::text", fmt.Sprint(n.SQL("SELECT * FROM %s ORDER BY 1, %[1]s::text", name)))
		return stdout
	}
	t.Run("objects", func(t *testing.T) {
		for name, check := range map[string]func(t *testing.T, stdout string){
			"in_json": func(t *testing.T, _ string) {
				n.Expect("SELECT country FROM in_json_old ORDER BY id", "[[US] [US] [FR] [US]]")
				n.Expect("SELECT count(*) FROM dead_letters('in_json_old')", "[[1]]")
			},
			"in_csv": func(t *testing.T, _ string) {
				contains(t, fmt.Sprint(n.SQL("SHOW CREATE STREAM in_csv_old")), "format = 'csv'")
			},
			"in_avro": nil, "in_raw": nil, "in_table": nil, "in_keyless": nil,
			"in_protobuf": func(t *testing.T, stdout string) { contains(t, stdout, "has the format json") }, // the field n cannot be NULL
			"revived":     func(t *testing.T, stdout string) { contains(t, stdout, "omitted 1 dead letters") },
			"over_topic": func(t *testing.T, _ string) {
				n.Expect("SELECT (SELECT count(*) FROM topic), id FROM over_topic_old", "[[1 1]]")
			},
			"widened": func(t *testing.T, _ string) {
				n.Expect("SELECT DISTINCT array_agg(step ORDER BY _offset) FROM widened_old GROUP BY k", "[[{0,1,2}]]")
			},
		} {
			t.Run(name, func(t *testing.T) {
				if stdout := restoreOnly(t, name); check != nil {
					check(t, stdout)
				}
			})
		}
	})
	t.Run("records of Kafka clients", func(t *testing.T) {
		_, stderr := run(t, 0, "restore", archive, "--only", "topic", "--as", "topic_old", "--addr", n.GRPC)
		contains(t, stderr, "1 Kafka records lack their headers and timestamps")
	})
	t.Run("under its own name, with large rows", func(t *testing.T) {
		definition := fmt.Sprint(n.SQL("SHOW CREATE TABLE app.wide"))
		const digest = "SELECT id, md5(wide::text) FROM app.wide ORDER BY id"
		rows := fmt.Sprint(n.SQL(digest))
		n.SQL("DROP TABLE app.wide")
		run(t, 0, "restore", archive, "--only", "app.wide", "--as", "app.wide", "--addr", n.GRPC)
		n.Expect(digest, rows)
		n.Expect("SHOW CREATE TABLE app.wide", definition)
	})
	t.Run("interrupted", func(t *testing.T) {
		const copies = "SELECT count(*) FILTER (WHERE relname = 'half'), count(*) FROM pg_class WHERE relname LIKE 'half%' AND relkind = 'r'"
		cmd := exec.CommandContext(t.Context(), process.Binary(t), "restore", archive, "--only", "big", "--as", "half", "--addr", n.GRPC)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		n.Await(copies, "[[0 1]]")
		if err := cmd.Process.Signal(syscall.SIGTERM); err != nil || cmd.Wait() == nil {
			t.Fatalf("the command was not interrupted: %v", err)
		}
		n.Expect(copies, "[[0 0]]")
		_, stderr := run(t, 1, "restore", archive, "--only", "big", "--as", "in_csv", "--addr", n.GRPC)
		contains(t, stderr, "already exists")
	})
}
