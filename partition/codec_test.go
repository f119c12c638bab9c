package partition

import (
	"math/rand/v2"
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestCodec holds the codec against protobuf's: what one writes the other reads, in whatever pieces it comes, and both refuse the same.
func TestCodec(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	bytesOf := func(n int) []byte {
		b := make([]byte, rnd.IntN(n+1))
		for i := range b {
			b[i] = byte(rnd.Uint32())
		}
		return b
	}
	refused := 0
	for i := range 300 {
		want := &internalv1.ReplicateRequest{}
		if i%10 == 0 {
			want.Hello = &internalv1.ReplicateHello{Version: 1, From: "a"}
		}
		for range rnd.IntN(4) {
			a := &internalv1.LogAppend{Partition: rnd.Uint32(), Term: &internalv1.LogTerm{Epoch: rnd.Uint64(), Boot: 1}, Commit: rnd.Uint64()}
			for range rnd.IntN(4) {
				a.Entries = append(a.Entries, &internalv1.LogEntry{Header: bytesOf(logformat.HeaderLen), Payload: bytesOf(3 * largePayload), Gone: rnd.IntN(3) == 0, Skipped: uint64(rnd.IntN(2) * 300)})
			}
			for range rnd.IntN(2) {
				a.Starts = append(a.Starts, &internalv1.StreamStart{Stream: 3, Start: rnd.Uint64()})
			}
			want.Appends = append(want.Appends, a)
		}

		sent, err := NewCodec(nil).Marshal(want)
		if err != nil {
			t.Fatal(err)
		}
		got := &internalv1.ReplicateRequest{}
		if err := proto.Unmarshal(sent.Materialize(), got); err != nil || !proto.Equal(want, got) {
			t.Fatalf("message %d, as it is sent: %v", i, err)
		}

		b, err := proto.Marshal(want)
		if err != nil {
			t.Fatal(err)
		}
		damaged := i%3 == 0 && len(b) > 0
		if damaged {
			b[rnd.IntN(min(len(b), 200))] ^= 1 << rnd.IntN(8)
		}
		var received mem.BufferSlice
		for rest := b; len(rest) > 0; {
			n := rnd.IntN(min(len(rest), 5000) + 1)
			received, rest = append(received, mem.SliceBuffer(rest[:n:n])), rest[n:]
		}
		want, got = &internalv1.ReplicateRequest{}, &internalv1.ReplicateRequest{}
		werr, gerr := proto.Unmarshal(b, want), NewCodec(nil).Unmarshal(received, got)
		if (werr == nil) != (gerr == nil) || werr == nil && !proto.Equal(want, got) {
			t.Fatalf("message %d, as it is received: %v, protobuf says %v", i, gerr, werr)
		}
		if werr != nil {
			refused++
		}
	}
	if refused == 0 {
		t.Error("no message was damaged")
	}
}
