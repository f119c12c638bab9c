package node

import (
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/resource"
)

// For any total, the heap and the parts outside it fit into the total, and the reserved parts fit into the heap.
func TestLedgerAddsUp(t *testing.T) {
	for total := int64(LeastMemory); total <= 2<<40; total += total / 100 {
		b := Config{Memory: total}.Budget()
		l := b.ledger()
		if l.Unassigned() < 0 {
			t.Errorf("%d MiB: the heap and the parts outside it exceed the total by %d bytes", total>>20, -l.Unassigned())
		}
		if l.Unreserved() < 0 {
			t.Errorf("%d MiB: the reserved parts exceed the heap by %d bytes", total>>20, -l.Unreserved())
		}
		if l.Overcommit() > l.Heap/10*11 { // the smallest budget is closest to this bound
			t.Errorf("%d MiB: a heap of %d MiB is overcommitted by %d MiB", total>>20, l.Heap>>20, l.Overcommit()>>20)
		}
	}
}

// A field of Budget that the ledger omits would be missing from the sums and the metrics.
func TestLedgerHasEveryPart(t *testing.T) {
	var b Budget
	fields := reflect.ValueOf(&b).Elem()
	for i := range fields.NumField() {
		fields.Field(i).SetInt(int64(i))
	}
	l := b.ledger()
	names := map[int64]string{l.Total: "total", l.Heap: "heap"}
	for _, a := range l.Accounts {
		names[a.Limit] += a.Name
	}
	for i := range fields.NumField() {
		if field := fields.Type().Field(i).Name; !strings.EqualFold(strings.ReplaceAll(names[int64(i)], "_", ""), field) {
			t.Errorf("the account of Budget.%s is %q", field, names[int64(i)])
		}
	}
}

func TestManualHasLedger(t *testing.T) {
	page, err := os.ReadFile("../docs/operations/resources.md")
	if err != nil {
		t.Fatal(err)
	}
	b := Config{Memory: 1 << 30}.Budget()
	l := b.ledger()
	want := []string{
		fmt.Sprintf("the Go heap gets %d MiB", l.Heap>>20),
		fmt.Sprintf("add up to %d MiB, and the reserved parts leave %d MiB, so the heap is overcommitted by %d MiB",
			l.Sum(resource.Overcommitted)>>20, l.Unreserved()>>20, l.Overcommit()>>20),
	}
	classes := map[resource.AccountClass]string{resource.OffHeap: "off heap", resource.Reserved: "reserved", resource.Overcommitted: "overcommitted", resource.PerClient: "per client"}
	for _, a := range l.Accounts {
		want = append(want, fmt.Sprintf("| `%s` | %s | %d |", a.Name, classes[a.Class], a.Limit>>20))
	}
	for _, text := range want {
		if !strings.Contains(string(page), text) {
			t.Errorf("the manual lacks %q", text)
		}
	}
}

// Any total gives a valid configuration, and a part's own setting overrides its share.
func TestBudget(t *testing.T) {
	for _, mib := range []int64{256, 300, 512, 1 << 10, 3 << 10, 4 << 10, 6 << 10, 64 << 10, 1 << 20} {
		b := Config{Memory: mib << 20}.Budget()
		if b.Statement > b.Queries {
			t.Errorf("%d MiB: a statement may hold %d, all of them %d", mib, b.Statement, b.Queries)
		}
		cfg := DefaultConfig()
		cfg.DataDir, cfg.Memory = "data", mib<<20
		if err := cfg.Validate(); err != nil {
			t.Errorf("%d MiB: %v", mib, err)
		}
		cfg.fill()
		if cfg.ConnInFlightBytes > cfg.IngestBytes {
			t.Errorf("%d MiB: a connection may have %d in flight, all of them %d", mib, cfg.ConnInFlightBytes, cfg.IngestBytes)
		}
	}
	whole := Config{Memory: 1 << 30}
	own := whole
	own.CacheBytes, own.QueryMemoryBytes = 200<<20, 400<<20
	b := own.Budget()
	if b.BlockCache != own.CacheBytes || b.Statement != own.QueryMemoryBytes || b.Queries < b.Statement {
		t.Errorf("settings of their own don't count: %+v", b)
	}
	if less := whole.Budget().Heap; b.Heap >= less {
		t.Errorf("a larger block cache leaves Go %d, a smaller one %d", b.Heap, less)
	}
	cfg := DefaultConfig()
	cfg.DataDir = "data"
	for _, bad := range []struct{ memory, cache int64 }{{LeastMemory - 1, 0}, {1 << 30, 1 << 30}} {
		cfg.Memory, cfg.CacheBytes = bad.memory, bad.cache
		if err := cfg.Validate(); err == nil {
			t.Errorf("%+v is taken", bad)
		}
	}
}
