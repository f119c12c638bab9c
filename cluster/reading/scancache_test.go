package reading

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

func TestScanCache(t *testing.T) {
	var cache ScanCache
	for _, step := range []struct {
		name        string
		tick        ids.Tick
		bytes       int // of each of three rows
		limit       int
		reads, want string
	}{
		{"a scan that ends early", 1, 1, 2, "ab", "ab"},
		{"is not kept", 1, 1, 4, "abc", "abc"},
		{"but a complete one is", 1, 1, 4, "", "abc"},
		{"for its own tick", 2, maxCachedBytes / 2, 4, "abc", "abc"},
		{"and only if it fits", 2, 1, 4, "", ""},
		{"a full cache keeps its rows", 1, 1, 4, "", "abc"},
	} {
		var reads, got []byte
		read := func(take func(*record.Delta) error) error {
			d := record.NewDelta(record.Schema{{Type: record.Bytea}}, 1) // reused, as by a real scan
			for _, c := range []byte("abc") {
				d.Reset()
				d.Cols[0].AppendBytes(append([]byte{c}, make([]byte, step.bytes)...))
				d.N, reads = 1, append(reads, c)
				if err := take(d); err != nil {
					return err
				}
			}
			return nil
		}
		done, err := cache.scan(cachedScan{tick: step.tick}, read, func(d *record.Delta) error {
			if got = append(got, d.Cols[0].At(0)[0]); len(got) == step.limit {
				return errEnough
			}
			return nil
		})
		if err != nil && !errors.Is(err, errEnough) || string(reads) != step.reads || string(got) != step.want || done != (step.want != "") {
			t.Fatalf("%s: read %q and returned %q, %v, %v", step.name, reads, got, done, err)
		}
	}
}
