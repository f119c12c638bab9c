package httpingest

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"mime"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"

	"github.com/millrace/millrace/internal/charset"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/datafile"
)

// memoryWait is how long a request waits for memory before its sender is told to come back later.
const memoryWait = 500 * time.Millisecond

// parsedBytes is how much memory a request takes for each byte of its body, rows and records included.
const parsedBytes = 4

// maxWindow bounds what unpacking a body takes besides, bytes: it is what zstd takes at its usual levels.
const maxWindow = 8 << 20

// held is the memory that a request has of the server's.
type held struct {
	s    *Server
	size int64
}

// grow takes room for n bytes more of the body.
func (h *held) grow(ctx context.Context, n int64) error {
	n = min(n*parsedBytes, h.s.cfg.Memory-h.size) // one request may have all, and then counts as all
	wait, cancel := context.WithTimeout(ctx, memoryWait)
	defer cancel()
	if err := h.s.memory.Acquire(wait, n); err != nil {
		return fault.New(fault.Exhausted, "the node is overloaded: it is already processing %d MiB of requests (--ingest-memory); retry later",
			h.s.cfg.Memory>>20)
	}
	h.size += n
	return nil
}

func (h *held) free() { h.s.memory.Release(h.size) }

// body reads a request's body and decompresses it. free gives its memory back, when nothing of it is needed any more.
func (s *Server) body(w http.ResponseWriter, r *http.Request) (data []byte, free func(), err error) {
	return s.through(w, r, func(in io.Reader, h *held) (io.Reader, error) {
		return decompressed(r.Context(), in, r.Header.Get("Content-Encoding"), h)
	})
}

// bodyReaders has buffers for fileBody, which are much larger than most requests.
var bodyReaders = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, datafile.BufferBytes) }}

// fileBody is body for what people send too: files as they are, whose first bytes say how they are packed and encoded. raw: any bytes are wanted, and only what is
// packed with gzip is unpacked.
// The caller frees h unless there is an error.
func (s *Server) fileBody(w http.ResponseWriter, r *http.Request, raw bool) (data []byte, h *held, err error) {
	b, reusable := bodyReaders.Get().(*bufio.Reader), false
	data, _, err = s.through(w, r, func(in io.Reader, of *held) (io.Reader, error) {
		h = of
		in, err := decompressed(r.Context(), in, r.Header.Get("Content-Encoding"), h)
		if err != nil {
			return nil, err
		}
		b.Reset(in)
		if begin, _ := b.Peek(2); raw && string(begin) != "\x1f\x8b" { // what can't be read is told when all is
			return b, nil
		}
		content, err := datafile.Open(b, maxWindow)
		if err != nil {
			return nil, fault.Wrap(fault.Invalid, err, "the body cannot be read")
		}
		reusable = !content.Compressed                              // a decompressor may read ahead in another goroutine
		if content.Binary != "" || raw || statedEncoding(r) != "" { // the parser of the format applies a stated encoding
			return content, nil
		}
		text, err := charset.NewReader(content.Reader, charset.Encoding{})
		return text, adviseEncoding(err)
	})
	if reusable {
		b.Reset(nil)
		bodyReaders.Put(b)
	}
	return data, h, err
}

// statedEncoding returns the parameter encoding, or else the charset of Content-Type. It ignores a charset that is unknown or UTF-8, because clients
// add those without knowing the content.
func statedEncoding(r *http.Request) string {
	if name := r.URL.Query().Get("encoding"); name != "" {
		return name
	}
	_, params, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if e, err := charset.Find(params["charset"]); err != nil || e.IsUTF8() {
		return ""
	}
	return params["charset"]
}

// adviseEncoding adds the remedy to the error of a body that is not in its encoding.
func adviseEncoding(err error) error {
	if !errors.Is(err, charset.ErrInvalid) {
		return err
	}
	return fault.New(fault.Invalid, "%v; specify the encoding, as in ?encoding=%s or the charset of Content-Type", err, charset.Example(err))
}

// snappyBody reads a body that is one snappy block, as Prometheus and Loki send it. Loki's clients may compress that block again with gzip or deflate.
func (s *Server) snappyBody(w http.ResponseWriter, r *http.Request) (data []byte, free func(), err error) {
	var h *held
	packed, free, err := s.through(w, r, func(in io.Reader, of *held) (io.Reader, error) {
		h = of
		encodings := slices.DeleteFunc(strings.Split(r.Header.Get("Content-Encoding"), ","), func(name string) bool {
			return !slices.Contains([]string{"gzip", "x-gzip", "deflate"}, strings.ToLower(strings.TrimSpace(name)))
		})
		return decompressed(r.Context(), in, strings.Join(encodings, ","), h)
	})
	if err != nil {
		return nil, nil, err
	}
	if data, err = unblock(r.Context(), packed, h); err != nil {
		free()
		return nil, nil, err
	}
	return data, free, nil
}

// unblock decompresses a block of snappy.
func unblock(ctx context.Context, packed []byte, h *held) ([]byte, error) {
	size, err := snappy.DecodedLen(packed)
	if err == nil && int64(size) > h.s.cfg.MaxBytes {
		return nil, fault.New(fault.TooLarge, "the request exceeds %d MiB; send smaller requests", h.s.cfg.MaxBytes>>20)
	}
	var data []byte
	if err == nil {
		if err := h.grow(ctx, int64(size)); err != nil {
			return nil, err
		}
		data, err = snappy.Decode(nil, packed)
	}
	if err != nil {
		return nil, fault.Wrap(fault.Invalid, err, "the body is not compressed with snappy")
	}
	return data, nil
}

// through reads a body through what unpack makes of it.
func (s *Server) through(w http.ResponseWriter, r *http.Request, unpack func(in io.Reader, h *held) (io.Reader, error)) (data []byte, free func(), err error) {
	// A sender that is slow or gone mustn't hold memory for ever. Not all writers know deadlines: those of tests don't.
	if err := http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyTime)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return nil, nil, fault.Wrap(fault.Unavailable, err, "the request cannot be read")
	}
	h := &held{s: s}
	in, err := unpack(http.MaxBytesReader(nil, r.Body, s.cfg.MaxBytes), h)
	if err == nil {
		data, err = s.readAll(r.Context(), in, h, r.ContentLength)
	}
	if err != nil {
		h.free()
		passOver(r)
		return nil, nil, err
	}
	return data, h.free, nil
}

// maxPassedOver is how much of a refused request is read to its end.
const maxPassedOver = 1 << 30

// passOver reads the rest of a request that is refused. Most senders look at the answer only once they have sent all, and a connection closed before that is reset,
// with the answer. Those that ask first look at once.
func passOver(r *http.Request) {
	if r.Header.Get("Expect") == "" {
		_, _ = io.CopyN(io.Discard, r.Body, maxPassedOver) // it ends with the body, its time, or the sender
	}
}

// readAll reads to the end; memory is taken before the buffer grows.
func (s *Server) readAll(ctx context.Context, in io.Reader, h *held, expected int64) ([]byte, error) {
	const first = 4 << 10
	size := min(max(expected+1, first), s.cfg.MaxBytes+1) // one byte more finds the end without growing
	if err := h.grow(ctx, size); err != nil {
		return nil, err
	}
	buf := make([]byte, 0, size)
	for {
		n, err := in.Read(buf[len(buf):cap(buf)])
		buf = buf[:len(buf)+n]
		var long *http.MaxBytesError
		switch {
		case int64(len(buf)) > s.cfg.MaxBytes || errors.As(err, &long):
			return nil, fault.New(fault.TooLarge, "the request exceeds %d MiB; send smaller requests", s.cfg.MaxBytes>>20)
		case errors.Is(err, io.EOF):
			return buf, nil
		case err != nil:
			return nil, fault.Wrap(fault.Invalid, err, "the request's body cannot be read")
		case len(buf) < cap(buf):
			continue
		}
		more := min(int64(cap(buf)), s.cfg.MaxBytes+1-int64(len(buf)))
		if err := h.grow(ctx, more); err != nil {
			return nil, err
		}
		buf = append(make([]byte, 0, int64(cap(buf))+more), buf...)
	}
}

// decompressed undoes the encodings of a Content-Encoding, the last one first.
func decompressed(ctx context.Context, in io.Reader, encodings string, h *held) (io.Reader, error) {
	names := strings.Split(encodings, ",")
	if len(names) > 2 {
		return nil, fault.New(fault.Invalid, "Content-Encoding: %q has more than two encodings", encodings)
	}
	for i := len(names) - 1; i >= 0; i-- {
		var err error
		switch name := strings.ToLower(strings.TrimSpace(names[i])); name {
		case "", "identity", "none":
		case "gzip", "x-gzip":
			in, err = gzip.NewReader(in)
		case "deflate", "zlib":
			in, err = inflated(in)
		case "zstd":
			in, err = zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
		case "snappy":
			in, err = unsnappied(ctx, in, h)
		case "x-snappy-framed":
			in = snappy.NewReader(in)
		default:
			return nil, fault.New(fault.Invalid, "Content-Encoding: %q is not supported; use gzip, deflate, zstd or snappy", name)
		}
		var own *fault.Error
		if errors.As(err, &own) {
			return nil, err
		}
		if err != nil {
			return nil, fault.Wrap(fault.Invalid, err, "the body is not valid %s data, which Content-Encoding specifies", strings.TrimSpace(names[i]))
		}
	}
	return in, nil
}

// inflated undoes the encoding deflate. HTTP specifies a zlib header for it, but Loki's clients send none.
func inflated(in io.Reader) (io.Reader, error) {
	b := bufio.NewReader(in)
	if head, _ := b.Peek(2); len(head) == 2 && head[0]&0x0f == 8 && (int(head[0])<<8|int(head[1]))%31 == 0 { // RFC 1950
		return zlib.NewReader(b)
	}
	return flate.NewReader(b), nil
}

// framed is how a stream of snappy begins.
const framed = "\xff\x06\x00\x00sNaPpY"

// unsnappied undoes the encoding called snappy, which is a block; older collectors of OpenTelemetry sent a stream under that name.
func unsnappied(ctx context.Context, in io.Reader, h *held) (io.Reader, error) {
	b := bufio.NewReader(in)
	if begin, _ := b.Peek(len(framed)); string(begin) == framed {
		return snappy.NewReader(b), nil
	}
	packed, err := h.s.readAll(ctx, b, h, 0)
	if err != nil {
		return nil, err
	}
	data, err := unblock(ctx, packed, h)
	return bytes.NewReader(data), err
}
