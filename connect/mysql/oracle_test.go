package mysql_test

import (
	"encoding/json"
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

// oracle changes upstream tables at random while it injects faults. The table items gets awkward values and DDL. Transfers between the tables debit and
// credit keep their sum at 0, which every read must see.
type oracle struct {
	cluster
	t       *testing.T
	rng     *rand.Rand
	server  *systems.Server
	proxy   *proxy.Proxy
	up      *upstream
	columns []*oracleColumn
	serial  int // for versions and names
}

type oracleColumn struct {
	name  string
	kind  int // in oracleKinds
	width int // in the kind's types
}

// oracleKinds lists types from narrow to wide, each with values that it adds. Their texts are the same on both sides.
var oracleKinds = [][]struct {
	typ    string
	values []string
}{
	{{"SMALLINT", []string{"-32768", "0"}}, {"INT", []string{"2147483647"}}, {"BIGINT", []string{"-9223372036854775808"}}},
	{{"VARCHAR(4) CHARSET latin1", []string{"''", "'é€ '"}}, {"VARCHAR(20) CHARSET utf8mb4", []string{`'🙂"\\\n'`, unstorable}}, {"LONGTEXT CHARSET utf8mb4", []string{"REPEAT('ab', 9000)"}}},
	{{"DECIMAL(4,1)", []string{"-999.9", "0"}}, {"DECIMAL(12,4)", []string{"0.0049"}}, {"DECIMAL(65,30)", []string{"1e-30"}}},
	{{"ENUM('new', 'paid')", []string{"'new'", "'paid'"}}, {"ENUM('new', 'cancelled', 'paid')", []string{"'cancelled'"}}, {"ENUM('paid', '🙂', 'cancelled', 'new')", []string{"'🙂'"}}},
	{{"TINYINT UNSIGNED", []string{"255"}}, {"INT UNSIGNED", []string{"4294967295"}}},
	{{"VARCHAR(5) CHARSET sjis", []string{`'\\〜−'`}}},
}

// unstorable is a text that Millrace cannot hold.
const unstorable = `'a\0b'`

var oracleKeys = []string{"''", "'a'", "'A'", "'a '", "'é'", "'🙂'", `'a\\'`, `'["a",1]'`, "'NULL'"}

func TestSystemCaptureOracle(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f flavor) {
		o := &oracle{t: t, rng: rand.New(rand.NewPCG(systems.Seed(t), 36)), server: f.start(t)}
		o.up = newUpstream(t, o.server)
		o.proxy = proxy.Start(t, o.up.address)
		o.cluster = newCluster(t, o.proxy.Addr, o.up.database)
		collation := map[string]string{"mariadb": "utf8mb4_nopad_bin", "mysql": "utf8mb4_0900_bin"}[f.script]
		o.up.run("CREATE TABLE items (k VARCHAR(9), n INT, version INT NOT NULL, PRIMARY KEY (k, n)) COLLATE " + collation)
		o.up.run("CREATE TABLE debit (id INT PRIMARY KEY, amount INT); INSERT INTO debit SELECT n, 0 FROM %s; CREATE TABLE credit LIKE debit; INSERT INTO credit SELECT * FROM debit", numbers(20))
		for kind := range oracleKinds {
			o.addColumn(kind)
		}
		o.up.run("INSERT INTO items (k, n, version) SELECT 'bulk', n, 0 FROM " + numbers(1500))
		o.capture("debit", "credit", "items")
		o.check()

		stop := o.watchSum()
		faults := []func(){o.alter, o.alter, o.alter, o.breakSchema, o.pause, o.pause, o.Restart, o.restartServer, o.proxy.Cut, o.loseReply, o.resync, o.truncate}
		for range systems.Steps(t, 1) {
			o.rng.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
			for _, fault := range faults {
				o.change()
				fault()
				if o.change(); o.rng.IntN(3) == 0 {
					o.check()
				}
			}
		}
		o.check()
		if reads, wrong := stop(); reads == 0 || wrong > 0 {
			t.Errorf("%d of %d reads saw a part of a transaction; debit had %d new snapshots", wrong, reads, o.snapshots("debit"))
		}
		o.plantMistakes()
	})
}

func (o *oracle) next() int {
	o.serial++
	return o.serial
}

func (o *oracle) ddl(format string, args ...any) {
	o.t.Logf("ALTER TABLE items "+format, args...)
	o.up.run("ALTER TABLE items "+format, args...)
}

func (o *oracle) value(c *oracleColumn) string {
	values := oracleKinds[c.kind][o.rng.IntN(c.width+1)].values
	if o.rng.IntN(6) == 0 {
		return "NULL"
	}
	return values[o.rng.IntN(len(values))]
}

func (o *oracle) key() string {
	return fmt.Sprintf("%s, %d", oracleKeys[o.rng.IntN(len(oracleKeys))], o.rng.IntN(3))
}

func (o *oracle) statement() string {
	switch o.rng.IntN(7) {
	case 0:
		return fmt.Sprintf("DELETE FROM items WHERE (k, n) = (%s) OR k = 'bulk' AND n %% 300 = %d", o.key(), o.rng.IntN(300))
	case 1:
		return fmt.Sprintf("UPDATE IGNORE items SET k = %s, version = %d WHERE (k, n) = (%s)", oracleKeys[o.rng.IntN(len(oracleKeys))], o.next(), o.key())
	case 2:
		return fmt.Sprintf("UPDATE items SET version = %d WHERE n %% 100 = %d", o.next(), o.rng.IntN(100))
	case 3, 4:
		return fmt.Sprintf("UPDATE debit SET amount = amount - %d WHERE id = %d; UPDATE credit SET amount = amount + %[1]d WHERE id = %[2]d", 1+o.rng.IntN(99), o.rng.IntN(20))
	}
	names, values := "k, n, version", fmt.Sprint(o.key(), ", ", o.next())
	for _, c := range o.columns {
		names, values = names+", "+c.name, values+", "+o.value(c)
	}
	return "REPLACE INTO items (" + names + ") VALUES (" + values + ")"
}

// change runs a few transactions. A temporary table makes the servers log changes that are rolled back.
func (o *oracle) change() {
	for range 1 + o.rng.IntN(8) {
		body := o.statement() + "; " + o.statement()
		temporary := fmt.Sprintf("CREATE TEMPORARY TABLE scratch%d (i INT)", o.next())
		switch o.rng.IntN(8) {
		case 0:
			o.up.run("BEGIN; %s; %s; ROLLBACK", body, temporary)
		case 1:
			o.up.run("BEGIN; %s; SAVEPOINT s; %s; %s; ROLLBACK TO s; %s; COMMIT", body, o.statement(), temporary, o.statement())
		case 2:
			o.up.run("XA START 'x'; %s; XA END 'x'; XA PREPARE 'x'; XA %s 'x'", body, []string{"COMMIT", "ROLLBACK"}[o.rng.IntN(2)])
		default:
			o.up.run("BEGIN; %s; COMMIT", body)
		}
	}
}

func (o *oracle) addColumn(kind int) {
	c := &oracleColumn{name: fmt.Sprint("c", o.next()), kind: kind}
	o.ddl("ADD %s %s DEFAULT %s %s", c.name, oracleKinds[kind][0].typ, []string{"NULL", o.value(c)}[o.rng.IntN(2)], []string{"", "FIRST"}[o.rng.IntN(2)])
	o.columns = append(o.columns, c)
}

// alter makes a change that the table has to follow.
func (o *oracle) alter() {
	c := o.columns[o.rng.IntN(len(o.columns))]
	if len(o.columns) < 12 && o.rng.IntN(3) == 0 {
		o.addColumn(o.rng.IntN(len(oracleKinds)))
		return
	}
	c.width = min(c.width+1, len(oracleKinds[c.kind])-1)
	o.ddl("MODIFY %s %s %s", c.name, oracleKinds[c.kind][c.width].typ, []string{"", "FIRST", "AFTER n"}[o.rng.IntN(3)])
}

// breakSchema makes a change at which the table has to stop, and applies the remedy.
func (o *oracle) breakSchema() {
	o.check()
	i := o.rng.IntN(len(o.columns))
	c, name := o.columns[i], o.columns[i].name
	if len(o.columns) > 4 && o.rng.IntN(2) == 0 {
		o.ddl("DROP %s", name)
		o.columns = slices.Delete(o.columns, i, i+1)
	} else {
		c.name = fmt.Sprint("c", o.next())
		o.ddl("RENAME COLUMN %s TO %s", name, c.name)
	}
	o.change()
	o.catchUp(o.up, "debit")
	o.awaitFailure("items", name)
	o.Restart()
	for _, statement := range remedies.FindAllString(o.awaitFailure("items", name), -1) {
		o.run(statement)
	}
}

func (o *oracle) pause() {
	o.t.Log("pause")
	o.run("ALTER TABLE items PAUSE")
	for range o.rng.IntN(3) {
		o.change()
		o.alter()
	}
	o.change()
	o.awaitSame(o.up, "debit")
	o.run("ALTER TABLE items RESUME")
}

func (o *oracle) restartServer() {
	o.t.Log("kill the server")
	// MariaDB does not flush an XA ROLLBACK. After a crash the transaction would be prepared again, and hold its locks.
	o.up.run("FLUSH LOCAL ENGINE LOGS")
	o.up.db.Close()
	if err := o.server.Restart(); err != nil {
		o.t.Fatal(err)
	}
	o.up = o.up.session()
}

// loseReply loses the reply to one of the first requests after the capture is opened again.
func (o *oracle) loseReply() {
	skip := make(chan struct{}, o.rng.IntN(25))
	o.t.Log("lose reply", cap(skip))
	o.proxy.LoseReply(func([]byte) bool {
		select {
		case skip <- struct{}{}:
			return false
		default:
			return true
		}
	})
	lost := o.proxy.Lost()
	o.proxy.Cut()
	process.Eventually(o.t, func() error {
		if o.change(); o.proxy.Lost() == lost {
			o.catchUp(o.up, "debit")
			return fmt.Errorf("no reply was lost")
		}
		return nil
	})
}

// resync changes rows while the snapshot runs.
func (o *oracle) resync() {
	o.t.Log("resync")
	done := make(chan error, 1)
	o.check() // no ALTER TABLE of the connector's is under way afterwards
	go func() {
		_, err := o.Try("ALTER TABLE items RESYNC")
		done <- err
	}()
	for n := 0; len(done) == 0 && n < 50; n++ {
		o.change()
	}
	if err := <-done; err != nil {
		o.t.Fatal(err)
	}
}

func (o *oracle) truncate() {
	o.up.run("TRUNCATE items; INSERT INTO items (k, n, version) SELECT 'bulk', n, 0 FROM " + numbers(1500))
}

func (o *oracle) sum() ([][]string, error) {
	return o.Try("SELECT (SELECT sum(amount) FROM debit) + (SELECT sum(amount) FROM credit)")
}

// watchSum reads the sum of the transfers until stop is called.
func (o *oracle) watchSum() (stop func() (reads, wrong int)) {
	var reads, wrong int
	var watching sync.WaitGroup
	quit := make(chan struct{})
	watching.Go(func() {
		for {
			select {
			case <-quit:
				return
			case <-time.After(20 * time.Millisecond):
			}
			if rows, err := o.sum(); err == nil { // the node may be restarting
				if reads++; rows[0][0] != "0" {
					wrong++
					o.t.Logf("the sum is %s at %s", rows[0][0], time.Now().Format(time.StampMilli))
				}
			}
		}
	})
	stop = sync.OnceValues(func() (int, int) {
		close(quit)
		watching.Wait()
		return reads, wrong
	})
	o.t.Cleanup(func() { stop() })
	return stop
}

// compare requires that each upstream row of items has arrived exactly or is a dead letter, and that Millrace has no other rows.
func (o *oracle) compare() (dead int, err error) {
	list := "k, n, version"
	for _, c := range o.columns {
		list += ", " + c.name
	}
	got, err := o.Try("SELECT " + list + " FROM items")
	if err != nil {
		return 0, err
	}
	letters := map[string]bool{}
	for _, letter := range o.SQL("SELECT raw FROM dead_letters('items')") {
		var row struct {
			K          string
			N, Version json.Number
		}
		if err = json.Unmarshal([]byte(letter[0]), &row); err != nil {
			return 0, err
		}
		letters[strings.Join([]string{row.K, string(row.N), string(row.Version)}, "|")] = true
	}
	var want [][]string
	for _, row := range o.up.query("SELECT " + list + " FROM items") {
		if !strings.Contains(strings.Join(row, ""), "\x00") {
			want = append(want, row)
			continue
		}
		if dead++; !letters[strings.Join(row[:3], "|")] {
			return 0, fmt.Errorf("row %q has no dead letter", row[:3])
		}
		got = slices.DeleteFunc(got, func(stale []string) bool { return stale[0] == row[0] && stale[1] == row[1] })
	}
	return dead, difference(got, want)
}

func (o *oracle) check() (dead int) {
	o.t.Helper()
	o.awaitSame(o.up, "debit", "credit")
	o.catchUp(o.up, "items")
	process.Eventually(o.t, func() (err error) {
		if dead, err = o.compare(); err != nil {
			return fmt.Errorf("%w; status %v", err, o.status("items"))
		}
		return nil
	})
	if status := o.status("items"); dead > 0 && status["last_error"] == process.Null {
		o.t.Fatalf("%d rows are dead letters, but the status is %v", dead, status)
	}
	return dead
}

// plantMistakes makes changes that no capture can see. The oracle and VERIFY TABLE must notice them, and RESYNC must repair them.
func (o *oracle) plantMistakes() {
	o.truncate()
	o.check()
	for want, mistake := range map[string]string{
		"1 0 0": "INSERT INTO items (k, n, version) VALUES ('lost', 0, 0)",
		"0 1 0": "DELETE FROM items WHERE k = 'bulk' AND n = 1",
		"0 0 1": "UPDATE items SET version = -1 WHERE k = 'bulk' AND n = 2",
	} {
		o.up.run("SET sql_log_bin = 0; %s; SET sql_log_bin = 1", mistake)
		if _, err := o.compare(); err == nil {
			o.t.Errorf("the oracle does not notice %s", mistake)
		}
		if got := o.verify("items"); got != want {
			o.t.Errorf("after %s, VERIFY TABLE found %s", mistake, got)
		}
		o.run("ALTER TABLE items RESYNC")
		o.check()
	}
	o.up.run("UPDATE debit SET amount = amount - 1 WHERE id = 0")
	o.awaitSame(o.up, "debit")
	if rows, err := o.sum(); err != nil || rows[0][0] != "-1" {
		o.t.Errorf("the oracle does not notice half of a transfer: %v, %v", rows, err)
	}
}
