package s3_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
	"github.com/millrace/millrace/test/kit/s3test"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

// oracle writes a stream and a table in every format while both sides fail, and reads some of the files back with sources.
type oracle struct {
	*testing.T
	random *rand.Rand
	server *systems.Server
	bucket *s3test.Bucket
	proxy  *proxy.Proxy
	node   *process.Node
	reader *s3test.Reader

	events  []row       // the stream
	current map[int]row // the table
}

// Each sink writes the directory of its name. The names that start with t belong to the table.
var (
	sinks = map[string]string{
		"parquet": "partition_by = 'region'", "json": "format = 'json', partition_by = 'region, flag'", "csv": "format = 'csv', compression = 'zstd'",
		"plain": "compression = 'none'", "iceberg": "format = 'iceberg', keep_snapshots = 3", "tchanges": "format = 'parquet'", "ticeberg": "format = 'iceberg', keep_snapshots = 3",
	}
	readBack  = []string{"parquet", "json", "csv"}
	deletable = []string{"plain", "iceberg", "tchanges", "ticeberg"}
)

// startNode starts a node with the connection "lake" to a bucket at the given address.
func startNode(t *testing.T, b *s3test.Bucket, addr string) *process.Node {
	n := process.New(t, "--partitions", "2")
	n.Env = append(s3test.Isolation(), "LAKE_KEY="+b.SecretKey)
	n.Restart()
	n.SQL(`CREATE SECRET lake_key FROM ENV 'LAKE_KEY'`)
	n.SQL(`CREATE CONNECTION lake WITH (type = 's3', url = 'http://%s', bucket = '%s', access_key = '%s', secret_key = SECRET lake_key)`, addr, b.Name, b.AccessKey)
	return n
}

func TestSystemOracle(t *testing.T) {
	o := &oracle{T: t, server: systems.Start(t, "s3"), current: map[int]row{}}
	o.random = rand.New(rand.NewPCG(systems.Seed(t), 1))
	o.bucket = s3test.NewBucket(t, o.server)
	o.proxy, o.reader = proxy.Start(t, o.bucket.Addr), o.bucket.NewReader()
	o.node = startNode(t, o.bucket, o.proxy.Addr)
	o.node.SQL("CREATE STREAM events (%s)", definition())
	o.node.SQL("CREATE TABLE state (%s, PRIMARY KEY (id))", definition())
	o.change()
	for _, name := range slices.Sorted(maps.Keys(sinks)) {
		from := map[bool]string{false: "events", true: "state"}[name[0] == 't']
		o.node.SQL("CREATE SINK to_%s FROM %s WITH (connection = lake, path = '%[1]s', commit = '100ms', size = '1B', age = '1s', %[3]s)", name, from, sinks[name])
	}
	for _, name := range readBack {
		o.node.SQL("CREATE STREAM from_%s (%s) WITH (connection = lake, path = '%[1]s', every = '300ms')", name, definition())
	}
	for step := range systems.Steps(t, 16) {
		o.change()
		o.disturb(step)
	}
	o.change()
	process.Eventually(t, func() error {
		o.applyRemedies()
		return o.check()
	})
	t.Logf("%d events, %d rows, %d lost responses", len(o.events), len(o.current), o.proxy.Lost())
	o.plantMistakes()
}

func (o *oracle) change() {
	var tuples []string
	for range 1 + o.random.IntN(8) {
		r := randomRow(o.random, len(o.events))
		o.events, tuples = append(o.events, r), append(tuples, r.tuple())
	}
	o.node.SQL("INSERT INTO events VALUES %s", strings.Join(tuples, ", "))
	for range o.random.IntN(5) {
		id := o.random.IntN(12)
		o.node.SQL("DELETE FROM state WHERE id = %d", id)
		if delete(o.current, id); o.random.IntN(4) == 0 {
			continue
		}
		r := randomRow(o.random, id)
		for !r.fitsParquet() { // a refused update leaves the key's previous row, which depends on timing
			r = randomRow(o.random, id)
		}
		o.current[id] = r
		o.node.SQL("INSERT INTO state VALUES %s", r.tuple())
	}
}

// disturb injects a fault. The first steps try each kind once.
func (o *oracle) disturb(step int) {
	const kinds = 9
	if step >= kinds {
		step = o.random.IntN(kinds)
	}
	time.Sleep(time.Duration(o.random.IntN(200)) * time.Millisecond) // varies the point at which the fault strikes
	switch step {
	case 0, 1, 2:
		file := [][]byte{[]byte(".metadata.json "), []byte(".json "), []byte(".parquet ")}[step]
		lost := o.proxy.Lost()
		o.proxy.LoseReply(func(request []byte) bool {
			line, _, _ := bytes.Cut(request, []byte("\n"))
			return bytes.HasPrefix(line, []byte("PUT ")) && bytes.Contains(line, file)
		})
		process.Eventually(o.T, func() error {
			if o.applyRemedies(); o.proxy.Lost() > lost {
				return nil
			}
			o.change()
			return fmt.Errorf("no PUT of %s", file)
		})
	case 3:
		o.node.Restart()
	case 4:
		if err := o.server.Restart(); err != nil {
			o.Fatal(err)
		}
	case 5:
		o.proxy.Cut()
	case 6:
		o.bucket.Delete(deletable[o.random.IntN(len(deletable))] + "/")
	case 7:
		sink, source := deletable[o.random.IntN(len(deletable))], readBack[o.random.IntN(len(readBack))]
		o.node.SQL("ALTER SINK to_%s PAUSE", sink)
		o.node.SQL("ALTER STREAM from_%s PAUSE", source)
		o.change()
		o.node.SQL("ALTER SINK to_%s RESUME", sink)
		o.node.SQL("ALTER STREAM from_%s RESUME", source)
	case 8: // the store accepts nothing, and then receives the backlog slowly
		o.proxy.Fill(true)
		o.change()
		sinkcheck.AwaitLag(o.T, o.node)
		o.proxy.Throttle(200_000)
		o.proxy.Fill(false)
		before := o.proxy.Received()
		process.Eventually(o.T, func() error {
			if o.change(); o.proxy.Received() < before+100_000 {
				return errors.New("the sinks have not resumed")
			}
			return nil
		})
		o.proxy.Throttle(0)
	}
}

// applyRemedies finishes a deletion that raced with a write, as the stopped sink's error recommends.
func (o *oracle) applyRemedies() {
	for _, s := range o.node.Show("SHOW SINKS") {
		if s["state"] == "away" && strings.Contains(s["last_error"], "to have all rows written again") {
			o.node.SQL("ALTER SINK %s PAUSE", s["name"])
			o.bucket.Delete(strings.TrimPrefix(s["name"], "to_") + "/")
			o.node.SQL("ALTER SINK %s RESUME", s["name"])
		}
	}
}

func (o *oracle) url(name string) string { return "s3://" + o.bucket.Name + "/" + name }

func (o *oracle) check() error {
	var events, state [][]string
	var unfit []int
	for _, r := range o.events {
		if r.fitsParquet() {
			events = append(events, r.texts())
		} else {
			unfit = append(unfit, r.id)
		}
	}
	for _, r := range o.current {
		state = append(state, r.texts())
	}
	latest := fmt.Sprintf("'%s' QUALIFY row_number() OVER (PARTITION BY id ORDER BY _tick DESC) = 1 AND _op <> 'delete'", o.url("tchanges/*.parquet"))
	for _, c := range []struct {
		from, table string
		want        [][]string
	}{
		{from: fmt.Sprintf("read_parquet('%s', hive_partitioning = true, hive_types = {'region': VARCHAR})", o.url("parquet/*/*.parquet")), want: events},
		{from: "'" + o.url("plain/*.parquet") + "'", want: events},
		{from: "iceberg_scan('" + o.url("iceberg") + "')", want: events},
		{from: latest, want: state},
		{from: "iceberg_scan('" + o.url("ticeberg") + "')", want: state},
		{from: "scanned", table: o.url("iceberg"), want: events},
		{from: "scanned", table: o.url("ticeberg"), want: state},
	} {
		got, err := o.reader.Read(s3test.Request{Query: selectTexts(c.from), Table: c.table})
		if err == nil {
			err = compare(got, c.want)
		}
		if err != nil {
			return fmt.Errorf("%s %s: %w\n%v", c.from, c.table, err, o.node.Show("SHOW SINKS"))
		}
	}
	for _, name := range []string{"parquet", "plain", "iceberg"} {
		if got := o.deadLetters("to_" + name); !slices.Equal(got, unfit) {
			return fmt.Errorf("the dead letters of %s are %v, not %v", name, got, unfit)
		}
	}
	return o.checkSources(unfit)
}

// deadLetters returns the distinct IDs of the rows that a sink refused.
func (o *oracle) deadLetters(sink string) []int {
	var ids []int
	for _, letter := range o.node.SQL("SELECT * FROM dead_letters('%s')", sink) {
		for _, text := range letter {
			var r struct{ ID *int }
			if json.Unmarshal([]byte(text), &r) == nil && r.ID != nil {
				ids = append(ids, *r.ID)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

func (o *oracle) checkSources(unfit []int) error {
	for _, name := range readBack {
		want := o.node.SQL("SELECT * FROM events")
		if name == "parquet" {
			want = slices.DeleteFunc(want, func(r []string) bool {
				return slices.ContainsFunc(unfit, func(id int) bool { return fmt.Sprint(id) == r[0] })
			})
		}
		letters := o.node.SQL("SELECT * FROM dead_letters('from_%s')", name)
		if err := compare(o.node.SQL("SELECT * FROM from_%s", name), want); err != nil || len(letters) > 0 {
			return fmt.Errorf("from_%s: %v; dead letters: %.300q\n%v", name, err, letters, o.node.Show("SHOW SOURCES"))
		}
	}
	return nil
}

// plantMistakes checks that the comparison notices a duplicated file, a lost file and a wrong value.
func (o *oracle) plantMistakes() {
	o.node.SQL("ALTER SINK to_plain PAUSE") // or it would refill a directory that the lost file leaves empty
	files := o.bucket.List("plain/to_plain")
	file := files[0]
	content, err := o.bucket.Get(file)
	if err != nil {
		o.Fatal(err)
	}
	expect := func(finding string) {
		if err := o.check(); err == nil || !strings.Contains(err.Error(), finding) {
			o.Errorf("a planted mistake gives %v, not %q", err, finding)
		}
	}
	o.bucket.Put("plain/copy.parquet", content)
	expect("duplicated")
	o.bucket.Delete("plain/copy.parquet")
	o.bucket.Delete(file)
	if len(files) > 1 {
		expect("missing")
	} else {
		expect("No files found") // after a late refill, one file has all rows
	}
	o.bucket.Put(file, content)
	o.events[slices.IndexFunc(o.events, row.fitsParquet)].values[1].text = "1"
	expect("in column big")
}
