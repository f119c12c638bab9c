package columnar

import (
	"bytes"
	"encoding/binary"
	"runtime"
	"sync"

	"github.com/klauspost/compress/huff0"
	"github.com/klauspost/compress/zstd"

	"github.com/millrace/millrace/internal/buffer"
)

// pageBytes is the unit of compression. Reading one text value decompresses one or two pages.
const pageBytes = 64 << 10

// The methods by which a page is stored.
const (
	pageRaw = iota
	pageConstant
	pageHuffman
	pageZstd
	pageMethods
)

// processors is read at the start, because a node has only one under a light load.
var processors = runtime.GOMAXPROCS(0)

// The zstd coders may be used concurrently. Their options are constant and valid, so they cannot fail.
var (
	zstdEncoder = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderCRC(false), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(pageBytes), zstd.WithLowerEncoderMem(true))
		return e
	})
	zstdDecoder = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(processors), zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxMemory(2*pageBytes))
		return d
	})
)

// pageWriter compresses arrays of bytes.
type pageWriter struct {
	huffman huff0.Scratch
	zstd    []byte
	step    func() // called after each page
	fast    bool   // see Writer.Fast

	winner      byte // the method that the array's last comparison chose
	winnerBytes int
}

// append encodes data, whose length the reader must know.
func (w *pageWriter) append(dst, data []byte) []byte {
	w.winner = pageRaw
	for n := 0; len(data) > 0; n++ {
		page := data[:min(len(data), pageBytes)]
		method, stored := w.repeat(page, n)
		if stored == nil {
			method, stored = w.compress(page)
			w.winner, w.winnerBytes = method, len(stored)
		}
		dst, data = appendBytes(append(dst, method), stored), data[len(page):]
		if w.step != nil {
			w.step()
		}
	}
	return dst
}

// comparedEvery is how often the methods are compared in an array whose pages are alike.
const comparedEvery = 8

// repeat compresses the n-th page of an array with the method of an earlier one. It returns no bytes unless that does about as well again.
func (w *pageWriter) repeat(page []byte, n int) (method byte, stored []byte) {
	switch {
	case n%comparedEvery == 0 || len(page) < pageBytes || w.fast:
	case w.winner == pageZstd:
		w.zstd = zstdEncoder().EncodeAll(page, w.zstd[:0])
		stored = w.zstd
	case w.winner == pageHuffman:
		stored, _, _ = huff0.Compress4X(page, &w.huffman) // an error means that the page does not shrink
	}
	if difference := len(stored) - w.winnerBytes; max(difference, -difference) > w.winnerBytes/8 || len(stored) >= len(page) {
		return 0, nil
	}
	return w.winner, stored
}

// compress chooses a slower method only if it saves much: Huffman decoding is several times as fast as zstd on short matches.
func (w *pageWriter) compress(page []byte) (method byte, stored []byte) {
	if bytes.Equal(page[1:], page[:len(page)-1]) {
		return pageConstant, page[:1]
	}
	method, stored = pageRaw, page
	if w.fast { // only long matches decode almost as fast as a copy
		if len(page) > 2*sampledBytes && !hasLongMatches(page[:sampledBytes]) {
			return method, stored
		}
		if w.zstd = zstdEncoder().EncodeAll(page, w.zstd[:0]); len(w.zstd) < len(page)/16 {
			return pageZstd, w.zstd
		}
		return method, stored
	}
	w.huffman.Reuse = huff0.ReusePolicyNone
	if out, _, err := huff0.Compress4X(page, &w.huffman); err == nil && len(out) < len(page)-len(page)/16 {
		method, stored = pageHuffman, out
	}
	if w.zstd = zstdEncoder().EncodeAll(page, w.zstd[:0]); len(w.zstd) < len(stored)-len(stored)/4 {
		return pageZstd, w.zstd
	}
	return method, stored
}

// sampledBytes is how much of a page shows whether it could shrink to a small part.
const sampledBytes = 1024

// hasLongMatches reports whether most of a sample repeats earlier sequences of 8 bytes. That takes a fraction of the time of compressing it.
func hasLongMatches(sample []byte) bool {
	var seen [1 << 10]uint64
	repeats := 0
	for i := 0; i+8 <= len(sample); i++ {
		sequence := binary.LittleEndian.Uint64(sample[i:])
		slot := &seen[sequence*0x9e37_79b9_7f4a_7c15>>54]
		if *slot == sequence {
			repeats++
		}
		*slot = sequence
	}
	return repeats > len(sample)/2
}

// pageReader decompresses what a pageWriter wrote.
type pageReader struct{ huffman *huff0.Scratch }

// read fills dst. If wanted is not nil, it skips the pages for which wanted is false, and leaves their bytes undefined.
func (r *pageReader) read(in *input, dst []byte, wanted []bool) {
	for i := 0; len(dst) > 0 && !in.bad; i++ {
		page := dst[:min(len(dst), pageBytes)]
		method, stored := in.count(pageMethods-1), in.bytes()
		if (wanted == nil || wanted[i]) && !r.decompress(method, stored, page[:len(page):len(page)]) {
			in.fail()
		}
		dst = dst[len(page):]
	}
}

// view is read for all pages. It returns dst, or the input's own bytes if they need no decoding.
func (r *pageReader) view(in *input, dst []byte) []byte {
	if rest := *in; len(dst) <= pageBytes && rest.count(pageMethods-1) == pageRaw {
		if stored := rest.bytes(); len(stored) == len(dst) {
			*in = rest
			return stored
		}
	}
	r.read(in, dst, nil)
	return dst
}

func (r *pageReader) decompress(method int, stored, page []byte) bool {
	var out []byte
	var err error
	switch method {
	case pageRaw:
		return copy(page, stored) == len(page)
	case pageConstant:
		if len(stored) != 1 {
			return false
		}
		buffer.Fill(page, stored[0])
		return true
	case pageHuffman:
		if r.huffman, stored, err = huff0.ReadTable(stored, r.huffman); err != nil {
			return false
		}
		out, err = r.huffman.Decoder().Decompress4X(page[:0], stored)
	case pageZstd:
		out, err = zstdDecoder().DecodeAll(stored, page[:0])
	}
	if err != nil || len(out) != len(page) {
		return false
	}
	if &out[0] != &page[0] {
		copy(page, out)
	}
	return true
}
