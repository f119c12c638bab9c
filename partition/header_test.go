package partition

import "testing"

// A record batch in one of the cluster's transactions keeps its bound, also after compaction has rewritten its header.
func TestHeaderOfSourceBatch(t *testing.T) {
	for _, flags := range []batchFlags{flagTransactional | flagBegins, flagTransactional | flagCompacted} {
		want := header{
			stream: 3, base: 10, count: 2, tick: 1000, bound: 1005, timeMicros: 5_000_000, highest: maxTimestamp, lsn: 7, producer: 1<<62 | 1,
			payloadLen: 80, schema: 4, kafka: true, flags: flags,
		}
		var encoded [headerLen]byte
		want.encode(encoded[:])
		var got header
		if err := got.decode(encoded[:]); err != nil || got != want || encoded[0] != sourceVersion || !got.own() || got.idempotent() {
			t.Errorf("version %d decodes to %+v, %v; want %+v", encoded[0], got, err, want)
		}
	}
}
