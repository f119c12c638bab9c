package grpcserver

// The parts of HTTP/2's framing (RFC 9113, sections 4.1, 6.2 and 6.8) that are needed to add a frame to the output of grpc.Server.
const (
	frameHeaderBytes                = 9
	frameHeaders, frameContinuation = 0x1, 0x9
	flagEndHeaders                  = 0x4

	// goAwayFrame has the highest stream ID and NO_ERROR.
	goAwayFrame = "\x00\x00\x08\x07\x00\x00\x00\x00\x00" + "\x7f\xff\xff\xff" + "\x00\x00\x00\x00"
)

// framePosition follows the frames that a server writes.
type framePosition struct {
	header    [frameHeaderBytes]byte
	inHeader  int  // bytes of the next header that have been written
	remaining int  // bytes of the current payload
	complete  bool // another frame than CONTINUATION may follow; false before the first, which must be SETTINGS
}

func (f *framePosition) advance(p []byte) {
	for len(p) > 0 {
		skipped := min(f.remaining, len(p))
		f.remaining, p = f.remaining-skipped, p[skipped:]
		copied := copy(f.header[f.inHeader:], p)
		if f.inHeader, p = f.inHeader+copied, p[copied:]; f.inHeader == frameHeaderBytes {
			kind, flags := f.header[3], f.header[4]
			f.inHeader, f.remaining = 0, int(f.header[0])<<16|int(f.header[1])<<8|int(f.header[2])
			f.complete = kind != frameHeaders && kind != frameContinuation || flags&flagEndHeaders != 0
		}
	}
}

func (f *framePosition) betweenFrames() bool {
	return f.complete && f.inHeader == 0 && f.remaining == 0
}
