package targets

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	_ "github.com/go-sql-driver/mysql"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// mistakes are edits of the connectors' source. The sinks then store 13 as 31, and the snapshots skip rows.
var mistakes = []struct{ file, right, wrong string }{
	{"value.go", "dst = f.AppendJSON(dst, row[i])", "v := row[i]; " + swapDigits + "dst = f.AppendJSON(dst, v)"},
	{"postgres/copy.go", "dst = strconv.AppendInt(", swapDigits + "dst = strconv.AppendInt("},
	{"mysql/value.go", "text = strconv.FormatInt(", swapDigits + "text = strconv.FormatInt("},
	{"redis/ownership.go", "r.content.fields[f.Name] =", swapDigits + "r.content.fields[f.Name] ="},
	{"mongodb/value.go", "return convert(connect.Value(", swapDigits + "return convert(connect.Value("},
	{"cassandra/value.go", "return v.Int, nil", swapDigits + "return v.Int, nil"},
	{"mysql/chunk.go", `compare(i, " > ")`, `compare(i, " > 1 + ")`},
	{"postgres/job.go", "SELECT %s, %s FROM %s WHERE %s", "SELECT %s, %s FROM %s WHERE k <> 13 AND %s"},
}

const swapDigits = "if v.Int == 13 { v.Int = 31 }; "

// buildWithMistakes builds the binary with an overlay, so the source stays unchanged.
func buildWithMistakes(t *testing.T) string {
	root, err := systems.Root()
	must(t, err)
	dir, replaced := t.TempDir(), map[string]string{}
	for i, m := range mistakes {
		path := filepath.Join(root, "connect", m.file)
		source, err := os.ReadFile(path)
		must(t, err)
		if count := strings.Count(string(source), m.right); count != 1 {
			t.Fatalf("%s contains %q %d times; update the planted mistake", m.file, m.right, count)
		}
		replaced[path] = filepath.Join(dir, fmt.Sprint(i, ".go"))
		must(t, os.WriteFile(replaced[path], []byte(strings.Replace(string(source), m.right, m.wrong, 1)), 0o600))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replaced})
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "overlay.json"), overlay, 0o600))
	program := filepath.Join(dir, "millrace")
	build := exec.Command("go", "build", "-C", root, "-tags=invariants,pebblegozstd", "-overlay", filepath.Join(dir, "overlay.json"), "-o", program, "./cmd/millrace")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return program
}

// TestSystemPlantedMistakes proves that VERIFY does not share the mistakes of the code that it checks.
func TestSystemPlantedMistakes(t *testing.T) {
	systems.RequireAll(t)
	n := process.New(t)
	n.Program, n.Env = buildWithMistakes(t), []string{"MYSQL_PASSWORD=root"}
	n.Restart()
	postgres := systems.Shared(t, "postgresql", "VERSION=17").Get("POSTGRESQL_URL")
	mysql, err := url.Parse(systems.Start(t, "mysql").Get("MYSQL_URL"))
	must(t, err)
	n.SQL("CREATE SECRET pw FROM ENV 'MYSQL_PASSWORD'")
	n.SQL("CREATE CONNECTION mysql WITH (type = 'mysql', url = 'mysql://root@%s/test', password = SECRET pw)", mysql.Host)
	for connector, address := range map[string]string{
		"postgres": postgres, "kafka": process.Start(t).Kafka, "redis": systems.Start(t, "redis").Get("REDIS_URL"),
		"mongodb": systems.Shared(t, "mongodb").Get("MONGODB_URL"), "cassandra": systems.Shared(t, "cassandra").Get("CASSANDRA_HOSTS"),
		"opensearch": systems.Start(t, "opensearch").Get("OPENSEARCH_URL"),
	} {
		n.SQL("CREATE CONNECTION %[1]s WITH (type = '%[1]s', url = '%[2]s')", connector, address)
	}

	// One row has the mistake in its value, and one in its key.
	n.SQL("CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT); INSERT INTO t VALUES (1, 1), (2, 13), (13, 3)")
	for i, target := range []string{
		"postgres, table = 'planted', create = true", "mysql, table = 'planted', create = true", "kafka, topic = 'planted'", "redis", "redis, value = 'string'",
		"mongodb, collection = 'planted.t'", "cassandra, table = 'planted.t', create = true", "opensearch, index = 'planted'",
	} {
		n.SQL("CREATE SINK s%d FROM t WITH (connection = %s)", i, target)
		contains(t, []any{target, verify(n, fmt.Sprint("SINK s", i))}, "[3 0 0 2]")
	}

	const create, fill = "CREATE TABLE paged (k INT PRIMARY KEY); ", "INSERT INTO paged WITH RECURSIVE r (k) AS (SELECT 1 UNION SELECT k + 1 FROM r WHERE k < 200) SELECT k FROM r"
	_, err = process.Query(postgres, create+fill)
	must(t, err)
	db, err := sql.Open("mysql", "root:root@tcp("+mysql.Host+")/test?multiStatements=true")
	must(t, err)
	defer db.Close()
	_, err = db.Exec(create + fill)
	must(t, err)
	for _, source := range []string{"postgres", "mysql"} {
		n.SQL("CREATE TABLE from_%[1]s WITH (connection = %[1]s, table = 'paged')", source)
		contains(t, []any{source, verify(n, "TABLE from_"+source)}, "[200 1 0 0]")
	}
}
