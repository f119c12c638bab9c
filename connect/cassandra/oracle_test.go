package cassandra

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

// decoded is a column as the oracle expects it.
type decoded struct{ value any }

func (d *decoded) UnmarshalCQL(info gocql.TypeInfo, data []byte) (err error) {
	if d.value = nil; data == nil {
		return nil
	}
	switch info.Type() {
	case gocql.TypeTimestamp, gocql.TypeDate:
		if len(data) == 0 {
			d.value = "an empty value"
		} else if len(data) == 4 {
			d.value = time.Unix((int64(binary.BigEndian.Uint32(data))-1<<31)*86400, 0)
		} else {
			d.value = time.UnixMilli(int64(binary.BigEndian.Uint64(data)))
		}
	case gocql.TypeTime:
		d.value = time.Unix(0, int64(binary.BigEndian.Uint64(data))).UTC().Format("15:04:05.000000")
	case gocql.TypeDuration:
		var v gocql.Duration
		err = gocql.Unmarshal(info, data, &v)
		d.value = fmt.Sprintf("%d months %d days %d microseconds", v.Months, v.Days, v.Nanoseconds/1000)
	case gocql.TypeBlob:
		d.value = slices.Clone(data)
	default:
		err = gocql.Unmarshal(info, data, &d.value)
	}
	return err
}

func TestSystemOracle(t *testing.T) {
	systems.RequireAll(t)
	server := systems.Start(t, "cassandra")
	url := server.Get("CASSANDRA_HOSTS")
	o, err := connect.ParseOptions(Connector().Connection, map[string]string{"url": url})
	if err != nil {
		t.Fatal(err)
	}
	// A session does not outlive the restart of the only node.
	withSession := func(fn func(*gocql.Session) error) error {
		session, err := dial(t.Context(), o, "one")
		if err != nil {
			return err
		}
		defer session.Close()
		return fn(session)
	}
	execute := func(statements ...string) error {
		return withSession(func(session *gocql.Session) error {
			for _, statement := range statements {
				run(t, session, statement)
			}
			return nil
		})
	}
	milliseconds := "date_trunc('milliseconds', %s)"
	// There is no proxy, because the driver connects to the address that the server advertises.
	sinkcheck.Oracle{
		Options: func(table *sinkcheck.Table) string {
			return fmt.Sprintf("connector = 'cassandra', url = '%s', table = 'oracle.%s', create = true", url, table.Name)
		},
		Read: func(table *sinkcheck.Table) (rows []map[string]any, err error) {
			err = withSession(func(session *gocql.Session) error {
				iter := session.Query("SELECT * FROM oracle." + table.Name).Iter()
				targets := make([]any, len(iter.Columns()))
				for i := range targets {
					targets[i] = new(decoded)
				}
				for iter.Scan(targets...) {
					row := map[string]any{}
					for i, c := range iter.Columns() {
						row[c.Name] = targets[i].(*decoded).value
					}
					rows = append(rows, row)
				}
				return iter.Close()
			})
			return rows, err
		},
		Keys: [][]string{{"text", "numeric"}, {"timestamptz"}}, NullKeys: true, Rounding: map[string]string{"timestamptz": milliseconds, "timestamp": milliseconds},
		Restart: server.Restart, Fill: server.Freeze,
		AddColumn: func(table *sinkcheck.Table, c sinkcheck.Column) error {
			return execute(fmt.Sprintf("ALTER TABLE oracle.%s ADD %s %s", table.Name, c.Name, c.Type))
		},
		Tamper: func(*sinkcheck.Table) error {
			return execute("DELETE FROM oracle.t0 WHERE k0 = 'a'", "UPDATE oracle.t0 SET version = -1 WHERE k0 = 'b'", "INSERT INTO oracle.t0 (k0, id) VALUES ('extra', -1)")
		},
	}.Run(t)
}

// TestSystemRepeatedLists repeats a commit with a new writer, as happens after a lost reply, in a created table and in a table with a list that is not frozen.
func TestSystemRepeatedLists(t *testing.T) {
	url, ks, session := keyspace(t)
	run(t, session, "CREATE TABLE "+ks+".existing (id bigint PRIMARY KEY, l list<bigint>)")
	elements := record.NewColumn(record.BigInt, 0)
	elements.AppendValue(integer(7))
	list := record.Value{Type: record.ArrayOf(record.BigInt), Bytes: record.AppendArray(nil, &elements)}
	for _, table := range []string{ks + ".existing", ks + ".created"} {
		opened, err := open(t, map[string]string{"url": url, "table": table, "create": "true"}, record.Schema{{Name: "id", Type: record.BigInt}, {Name: "l", Type: list.Type}}, 0)
		if err != nil {
			t.Fatal(err)
		}
		for range 3 {
			opened.(*sink).spec.Epoch++
			if err := opened.Write(t.Context(), &connect.Commit{Tick: 2000, Previous: 1000, Changes: changes(connect.Change{Row: []record.Value{integer(1), list}})}); err != nil {
				t.Fatal(err)
			}
		}
		var got []int64
		if err := session.Query("SELECT l FROM " + table).Scan(&got); err != nil || !slices.Equal(got, []int64{7}) {
			t.Errorf("%s has the list %v (%v), want [7]", table, got, err)
		}
	}
}

func TestSystemForeignData(t *testing.T) {
	url, ks, session := keyspace(t)
	run(t, session, "CREATE TABLE "+ks+".t (k bigint PRIMARY KEY, v text, note text)")
	n := process.Start(t)
	n.SQL("CREATE CONNECTION c WITH (type = 'cassandra', url = '%s', keyspace = '%s')", url, ks)
	n.SQL("CREATE TABLE t (k bigint PRIMARY KEY, v text); CREATE SINK s FROM t WITH (connection = c, table = 't', commit = '50ms')")
	if _, err := n.Try("CREATE SINK second FROM t WITH (connection = c, table = 't')"); err == nil || !strings.Contains(err.Error(), "already writes to this table") {
		t.Errorf("a second sink: %v", err)
	}
	n.SQL("INSERT INTO t VALUES (1, 'a')")
	sinkcheck.CatchUp(t, n)
	run(t, session, "UPDATE "+ks+".t SET note = 'foreign' WHERE k = 1")
	n.SQL("ALTER SINK s RESYNC")
	var note string
	if err := session.Query("SELECT note FROM " + ks + ".t").Scan(&note); err != nil || note != "foreign" {
		t.Errorf("after RESYNC, another application's column is %q (%v)", note, err)
	}
}
