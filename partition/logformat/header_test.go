package logformat

import "testing"

// A record batch in one of the cluster's transactions keeps its bound, also after compaction has rewritten its header.
func TestHeaderOfSourceBatch(t *testing.T) {
	for _, flags := range []Flags{FlagTransactional | FlagBegins, FlagTransactional | FlagCompacted} {
		want := Header{
			Stream: 3, Base: 10, Count: 2, Tick: 1000, Bound: 1005, TimeMicros: 5_000_000, HighestTimestamp: MaxTimestamp, LSN: 7, Producer: 1<<62 | 1,
			PayloadLen: 80, Schema: 4, Kafka: true, Flags: flags,
		}
		var encoded [HeaderLen]byte
		want.Encode(encoded[:])
		var got Header
		if err := got.Decode(encoded[:]); err != nil || got != want || encoded[0] != sourceVersion || !got.InClusterTxn() || got.Idempotent() {
			t.Errorf("version %d decodes to %+v, %v; want %+v", encoded[0], got, err, want)
		}
	}
}
