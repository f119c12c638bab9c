package postgres_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
	"github.com/millrace/millrace/test/kit/systems"
)

// oracle applies random changes and faults, and then requires that both sides are equal.
//
// The tables docs, parts and wide get random DML and DDL, and are paused and resynchronized. Money moves between debit and credit, whose total must be
// 0 in every read.
type oracle struct {
	*pair
	rng     *rand.Rand
	proxy   *proxy.Proxy
	paused  map[string]bool
	stopped map[string]bool // by a change that needs RESYNC
	serial  int
}

var (
	oracleTables = []string{"docs", "parts", "wide"}
	oracleKeys   = []string{"", " ", "a", "A", "a ", "é", "e\u0301", `"`, `\`, "NULL", `["a","1"]`, "a\nb", strings.Repeat("long", 200)}
)

func testOracle(t *testing.T, p *pair) {
	o := &oracle{pair: p, rng: rand.New(rand.NewPCG(systems.Seed(t), 0)), proxy: proxy.Start(t, p.address()), paused: map[string]bool{}, stopped: map[string]bool{}}
	p.up(`%s; CREATE TABLE wide (id int PRIMARY KEY, n int, %s);
CREATE TABLE docs (k text, id int, n int, doc text, s varchar(5), PRIMARY KEY (k, id)); ALTER TABLE docs ALTER doc SET STORAGE EXTERNAL;
CREATE TABLE parts (id int PRIMARY KEY, n int, doc text) PARTITION BY RANGE (id); ALTER TABLE parts ALTER doc SET STORAGE EXTERNAL;
CREATE TABLE parts_0 PARTITION OF parts FOR VALUES FROM (0) TO (10); CREATE TABLE parts_1 PARTITION OF parts DEFAULT;
CREATE TABLE debit (id int PRIMARY KEY, amount int); INSERT INTO debit SELECT i, 0 FROM generate_series(0, 9) i; CREATE TABLE credit (LIKE debit INCLUDING ALL)`, valueTypes, valueColumns())
	p.connection("faulty", strings.Replace(p.url, p.address(), o.proxy.Addr, 1))
	all := append([]string{"debit", "credit"}, oracleTables...)
	for _, table := range all {
		o.transaction()
		p.here("CREATE TABLE %s WITH (connection = faulty, table = '%[1]s')", table)
	}
	p.same("debit", "credit")
	for range systems.Steps(t, 2) {
		o.round()
		p.same(all...)
	}
	for _, table := range all {
		if got := p.verify(table); got != "0 0 0" {
			t.Errorf("VERIFY TABLE %s found %s", table, got)
		}
	}
	o.plantMistakes()
}

func (o *oracle) round() {
	defer o.watchTotal()()
	for range 12 {
		for range 1 + o.rng.IntN(4) {
			o.transaction()
		}
		o.disturb()
	}
	o.settle()
}

// watchTotal moves money and reads the total until the returned function is called.
func (o *oracle) watchTotal() (stop func()) {
	ctx, cancel := context.WithCancel(o.Context())
	var reader sync.WaitGroup
	reads := 0
	reader.Go(func() {
		for ctx.Err() == nil {
			rows, err := o.node.Try("SELECT sum(amount) FROM (SELECT amount FROM debit UNION ALL SELECT amount FROM credit) money")
			if err == nil && rows[0][0] != "0" { // errors are expected while the node is down
				o.Errorf("a read saw part of a transaction: the total is %s", rows[0][0])
				return
			}
			if err == nil {
				reads++
			}
			_, _ = process.Query(o.url, "UPDATE debit SET amount = amount - 1 WHERE id = 0; "+
				"INSERT INTO credit VALUES (0, 1) ON CONFLICT (id) DO UPDATE SET amount = credit.amount + 1") // the server may be down
			time.Sleep(20 * time.Millisecond) // limits the load
		}
	})
	return func() {
		cancel()
		if reader.Wait(); reads == 0 {
			o.Error("the total was never read")
		}
	}
}

func (o *oracle) pick(list ...string) string { return list[o.rng.IntN(len(list))] }

// transaction runs random statements, some of which it rolls back.
func (o *oracle) transaction() {
	statements := []string{"BEGIN"}
	for range 1 + o.rng.IntN(8) {
		if statement := o.statement(); o.rng.IntN(8) == 0 {
			statements = append(statements, "SAVEPOINT s", statement, "ROLLBACK TO s")
		} else {
			statements = append(statements, statement)
		}
	}
	o.up("%s; %s", strings.Join(statements, "; "), o.pick("COMMIT", "COMMIT", "COMMIT", "COMMIT", "ROLLBACK"))
}

func (o *oracle) statement() string {
	o.serial++
	id, key, table := o.rng.IntN(20), literal(o.pick(oracleKeys...)), o.pick(oracleTables...)
	doc := fmt.Sprintf("repeat('%d ', %d)", o.serial, []int{0, 3000}[o.rng.IntN(2)])
	switch o.rng.IntN(12) {
	case 0, 1:
		return fmt.Sprintf("INSERT INTO docs (k, id, doc) VALUES (%s, %d, %s) ON CONFLICT (k, id) DO UPDATE SET doc = excluded.doc", key, id%4, doc)
	case 2, 3:
		return fmt.Sprintf("INSERT INTO parts (id, doc) VALUES (%d, %s) ON CONFLICT (id) DO UPDATE SET doc = excluded.doc", id, doc)
	case 4, 5:
		column := o.rng.IntN(len(extremes))
		value := o.pick(slices.DeleteFunc(slices.Clone(extremes[column].values), func(v string) bool { return strings.HasPrefix(v, "!") })...)
		return fmt.Sprintf("INSERT INTO wide (id, c%d) VALUES (%d, %s) ON CONFLICT (id) DO UPDATE SET c%[1]d = excluded.c%[1]d", column, id, literal(value))
	case 6:
		return fmt.Sprintf("UPDATE %s SET n = %d WHERE id %% 3 = %d", table, o.serial, id%3)
	case 7:
		return fmt.Sprintf("UPDATE %s SET id = %d WHERE id = %d", table, 100+o.serial, id%5)
	case 8:
		return fmt.Sprintf("UPDATE docs SET k = %s WHERE (k, id) = (SELECT k, id FROM docs WHERE id = %d ORDER BY 1 LIMIT 1) AND NOT EXISTS (SELECT FROM docs WHERE k = %[1]s AND id = %[2]d)", key, id%4)
	case 9:
		return fmt.Sprintf("DELETE FROM %s WHERE id %% 7 = %d", table, id%7)
	}
	return fmt.Sprintf("UPDATE debit SET amount = amount - %d WHERE id = %d; INSERT INTO credit VALUES (%[1]d, %[1]d)", o.serial, 1+id%9)
}

// disturb runs DDL or injects a fault.
func (o *oracle) disturb() {
	o.serial++
	table := o.pick(oracleTables...)
	action := func(format string, args ...any) {
		o.Logf(format, args...)
		o.up(format, args...)
	}
	switch o.rng.IntN(16) {
	case 0:
		action("ALTER TABLE %s ADD a%d int; UPDATE %[1]s SET a%[2]d = id WHERE id %% 2 = 0", o.pick(table, "credit"), o.serial)
	case 1:
		action("ALTER TABLE %s ADD a%d text DEFAULT %s", table, o.serial, o.pick("'constant'", "md5(clock_timestamp()::text)"))
	case 2:
		action("ALTER TABLE docs ALTER s TYPE varchar(%d); UPDATE docs SET s = repeat('s', %[1]d)", 5+o.serial)
	case 3:
		action("ALTER TABLE %s ALTER n TYPE bigint USING n + 3000000000", table)
	case 4:
		action("%s %s", o.pick("TRUNCATE", "VACUUM FULL"), o.pick(table, "parts_0"))
	case 5:
		action("ALTER TABLE %s REPLICA IDENTITY %s", o.pick("docs", "wide", "parts_1"), o.pick("FULL", "DEFAULT"))
	case 6:
		o.stopped["parts"] = true
		action("ALTER TABLE parts DETACH PARTITION parts_0; DELETE FROM parts_0 WHERE id < 3; ALTER TABLE parts ATTACH PARTITION parts_0 FOR VALUES FROM (0) TO (10)")
	case 7, 8, 9:
		o.paused[table] = !o.paused[table]
		o.alter(table, map[bool]string{true: "PAUSE", false: "RESUME"}[o.paused[table]])
	case 10:
		o.Log("kill the node")
		o.node.Restart()
	case 11:
		o.Log("kill the server")
		if err := o.server.Restart(); err != nil {
			o.Fatal(err)
		}
	case 12:
		o.Log("cut the connections")
		o.proxy.Cut()
	case 13, 14:
		request := o.pick("", "CREATE_REPLICATION_SLOT", "START_REPLICATION", "LOCK TABLE", "ctid")
		o.Logf("lose the reply to %q", request)
		o.proxy.LoseReply(func(chunk []byte) bool { return strings.Contains(string(chunk), request) })
	default:
		if !o.paused[table] {
			o.resync(table)
		}
	}
}

func (o *oracle) alter(table, action string) {
	o.Logf("ALTER TABLE %s %s", table, action)
	o.here("ALTER TABLE %s %s", table, action)
}

// resync retries, because RESYNC reports an outage that happens while it waits.
func (o *oracle) resync(table string) {
	o.Logf("ALTER TABLE %s RESYNC", table)
	process.Eventually(o, func() error {
		_, err := o.node.Try("ALTER TABLE " + table + " RESYNC")
		return err
	})
	o.stopped[table] = false
}

// settle ends all faults. A table that has lost rows must have stopped, unless its snapshot came later.
func (o *oracle) settle() {
	o.proxy.LoseReply(func([]byte) bool { return false })
	for _, table := range oracleTables {
		if o.paused[table] {
			o.paused[table] = false
			o.alter(table, "RESUME")
		}
	}
	if o.stopped["parts"] {
		o.up("INSERT INTO parts (id) VALUES (%d)", -o.serial)
		process.Eventually(o, func() error {
			if strings.Contains(o.status("parts")["last_error"], "lost its partition") {
				return nil
			}
			return o.differs("SELECT * FROM parts")
		})
		o.resync("parts")
	}
}

// plantMistakes hides changes from the log by editing the server's catalog. Both the oracle's comparison and VERIFY must notice, and RESYNC must repair them.
func (o *oracle) plantMistakes() {
	o.up("TRUNCATE docs; INSERT INTO docs (k, id) VALUES ('extra', 1), ('different', 2), ('kept', 3)")
	o.same("docs")
	o.up(`BEGIN; SET LOCAL allow_system_table_mods = on; UPDATE pg_class SET relpersistence = 'u' WHERE oid = 'docs'::regclass;
DELETE FROM docs WHERE id = 1; UPDATE docs SET n = -1 WHERE id = 2; INSERT INTO docs (k, id) VALUES ('missing', 4);
UPDATE pg_class SET relpersistence = 'p' WHERE oid = 'docs'::regclass; COMMIT`)
	if got := o.verify("docs"); got != "1 1 1" {
		o.Errorf("VERIFY found %s instead of the planted mistakes", got)
	}
	for _, id := range []int{1, 2, 4} {
		if o.differs(fmt.Sprint("SELECT * FROM docs WHERE id = ", id)) == nil {
			o.Errorf("the oracle missed the planted mistake in row %d", id)
		}
	}
	o.resync("docs")
	o.same("docs")
}
