package grpcserver

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"testing"

	"golang.org/x/net/http2"
)

func TestFrameBoundaries(t *testing.T) {
	var out bytes.Buffer
	var want []int
	f := http2.NewFramer(&out, nil)
	mark := func() error { want = append(want, out.Len()); return nil }
	if err := errors.Join(
		f.WriteSettings(), mark(),
		f.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte("abc")}), f.WriteContinuation(1, false, nil), f.WriteContinuation(1, true, []byte("d")), mark(),
		f.WriteData(1, false, make([]byte, 70_000)), mark(),
		f.WriteGoAway(math.MaxInt32, http2.ErrCodeNo, nil), mark(),
	); err != nil || !bytes.HasSuffix(out.Bytes(), []byte(goAwayFrame)) {
		t.Fatalf("the library writes another GOAWAY: %v", err)
	}
	for _, size := range []int{1, 2, 7, 9, 10, 4096, out.Len()} {
		var position framePosition
		written := 0
		for chunk := range slices.Chunk(out.Bytes(), size) {
			position.advance(chunk)
			if written += len(chunk); position.betweenFrames() != slices.Contains(want, written) {
				t.Fatalf("in writes of %d bytes, after %d: %+v", size, written, position)
			}
		}
	}
}
