package logformat

import (
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"testing"
)

// What releases before Kafka's protocol wrote: a header, and a producer's record.
const (
	headerOfVersion1 = "010100000300000009000000000000006400000000000000070000008403000000401e18240a060001401e18240a06000400000000000000020000000000000037000000" +
		"000000004d000000000000000c00000000000000001000000000000028230000000000000500000001000000000000005dd22147"
	producerOfVersion1 = "01010100000000000000070000000000000005000000000000000600000000000000070000000000000008000000"
)

// TestFormatVersions: what version 1 wrote is read and written as it was; what only Kafka's clients bring has version 2, which a binary
// that knows version 1 refuses as too new, and not as damaged.
func TestFormatVersions(t *testing.T) {
	raw, _ := hex.DecodeString(headerOfVersion1)
	var h Header
	if err := h.Decode(raw); err != nil {
		t.Fatal(err)
	}
	want := sampleHeader()
	want.HighestTimestamp = want.TimeMicros / 1000
	if h != want {
		t.Fatalf("%+v, not %+v", h, want)
	}
	again := make([]byte, HeaderLen)
	if h.Encode(again); string(again) != string(raw) {
		t.Fatalf("a header of version 1 is written as %x", again)
	}
	var rec ProducerRecord
	raw, _ = hex.DecodeString(producerOfVersion1)
	if err := rec.Decode(raw); err != nil || rec.Last != 1 || string(rec.Append(nil)) != string(raw) {
		t.Fatalf("%+v, %v", rec, err)
	}

	ahead, kafka := want, want
	ahead.HighestTimestamp++
	kafka.Kafka, kafka.Compression, kafka.Uncompressed = true, 0, 0
	kafka.HighestTimestamp, kafka.ProducerEpoch, kafka.Flags = MaxTimestamp, 1<<15-1, knownFlags
	kafka.Producer |= KafkaProducerBit
	for _, w := range []Header{ahead, kafka} {
		raw := make([]byte, HeaderLen)
		w.Encode(raw)
		if err := h.Decode(raw); err != nil || h != w {
			t.Fatalf("%+v, %v, not %+v", h, err, w)
		}
		// Version 1 looks at the length, then the checksum, then the version.
		if raw[0] != 2 || crc32.Checksum(raw[:116], castagnoli) != binary.LittleEndian.Uint32(raw[116:]) {
			t.Fatalf("version 1 takes %x for damaged", raw)
		}
	}
}
