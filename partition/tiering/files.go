package tiering

import (
	"cmp"
	"context"
	"io"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/record/columnar"
)

const (
	// maxFileRequests bounds the concurrent requests of all FileReaders.
	maxFileRequests = 64
	// maxFilesAhead bounds the files that one FileReader fetches at once.
	maxFilesAhead = 16
	// mergeGap is the distance in bytes up to which two chunks are fetched in one request.
	mergeGap = 2 << 10
)

// FileReader reads the column files of one log in the archive, for one scan. It fetches only the chunks that the scan reads. A scan reads
// much the same chunks of every file, so the reader requests those of the next files ahead. It is not safe for concurrent use.
type FileReader struct {
	tier     *Tier
	ctx      context.Context
	cancel   context.CancelFunc
	fetching sync.WaitGroup
	log      logID

	segment     *logformat.Segment
	after, next ids.Offset    // `ahead` has all files between these offsets
	ahead       []*remoteFile // in order
	window      int
	wanted      []columnar.ChunkID // what the scan has read of the last file
}

// NewFileReader returns a reader whose requests end with ctx. It must be closed.
func (t *Tier) NewFileReader(ctx context.Context, p ids.PartitionID, stream ids.StreamID) *FileReader {
	r := &FileReader{tier: t, log: logID{p, stream}, window: 1}
	r.ctx, r.cancel = context.WithCancel(ctx)
	return r
}

// Close ends the pending requests.
func (r *FileReader) Close() {
	r.cancel()
	r.fetching.Wait()
}

// Next calls fn with the first file that has batches between two offsets, and returns the end of its range and fn's error. It returns `to`
// if there is none. Errors: ReasonArchiveUnavailable; ReasonArchiveDamaged, also for cold storage. After the latter, read the
// file's batches: that records the problem, or succeeds without the damaged part.
func (r *FileReader) Next(after, to ids.Offset, fn func(file io.ReaderAt, size int64) error) (end ids.Offset, err error) {
	r.ahead = slices.DeleteFunc(r.ahead, func(f *remoteFile) bool { return f.end <= after || after < r.after })
	if len(r.ahead) == 0 {
		r.next = after
	}
	r.after = after
	if err := r.requestAhead(to); err != nil || len(r.ahead) == 0 {
		return to, err
	}
	f := r.ahead[0]
	<-f.ready
	if err = f.err; err == nil {
		f.touched = f.touched[:0]
		err = fn(f, f.size)
		r.wanted, r.window = slices.Clone(f.touched), min(4*r.window, maxFilesAhead)
	}
	if isDamage(err) || isCold(err) {
		err = fault.Wrap(fault.Corrupted, err, "%s", f.segment).WithReason(ReasonArchiveDamaged)
	}
	return f.end, err
}

// requestAhead starts to fetch the next files below an offset.
func (r *FileReader) requestAhead(to ids.Offset) (err error) {
	bytes := int64(0)
	for _, f := range r.ahead {
		bytes += f.size
	}
	for len(r.ahead) < r.window && r.next < to && bytes < r.tier.cfg.CacheBytes/8 {
		g := r.segment
		if g == nil || r.next < g.Base || r.next >= g.End {
			if g, err = r.tier.SegmentAt(r.log.p, r.log.stream, r.next); g == nil {
				return err
			}
			r.segment = g
		}
		i := g.BlockOf(r.next)
		b := g.Blocks[i]
		if r.next = max(g.Last[i].End(), ids.Offset(b.FileEnd)); b.FileSize == 0 {
			continue
		}
		f := &remoteFile{reader: r, segment: g.Name, at: int64(b.Position) + int64(b.Size), size: int64(b.FileSize), end: ids.Offset(b.FileEnd), ready: make(chan struct{})}
		r.ahead, bytes = append(r.ahead, f), bytes+f.size
		wanted := r.wanted
		r.fetching.Go(func() {
			defer close(f.ready)
			f.err = f.prefetch(wanted)
		})
	}
	return nil
}

// remoteFile is a column file in a segment, with the parts of it that have been fetched.
type remoteFile struct {
	reader   *FileReader
	segment  string
	at, size int64
	end      ids.Offset

	ready   chan struct{} // closed when prefetch has ended; only the scan uses the file from then on
	err     error
	chunks  []columnar.Chunk
	parts   []filePart
	touched []columnar.ChunkID
}

type filePart struct {
	at    int64
	bytes []byte
}

// prefetch fetches the directory, and then some chunks.
func (f *remoteFile) prefetch(wanted []columnar.ChunkID) error {
	var directory columnar.Reader
	if err := directory.Open(f, f.size); err != nil {
		return err
	}
	f.chunks = directory.Chunks()
	var ranges [][2]int64
	for _, c := range f.chunks {
		switch n := len(ranges); {
		case !slices.Contains(wanted, c.ID) || f.find(c.At, c.Size) != nil:
		case n > 0 && c.At-ranges[n-1][1] <= mergeGap:
			ranges[n-1][1] = c.At + int64(c.Size)
		default:
			ranges = append(ranges, [2]int64{c.At, c.At + int64(c.Size)})
		}
	}
	parts, errs := make([]filePart, len(ranges)), make([]error, len(ranges))
	var requests sync.WaitGroup
	for i, r := range ranges {
		requests.Go(func() { parts[i], errs[i] = f.fetch(r[0], int(r[1]-r[0])) })
	}
	requests.Wait()
	f.parts = append(f.parts, parts...)
	return cmp.Or(errs...)
}

// find returns bytes that have been fetched, or nil.
func (f *remoteFile) find(at int64, size int) []byte {
	for _, p := range f.parts {
		if p.at <= at && at+int64(size) <= p.at+int64(len(p.bytes)) {
			return p.bytes[at-p.at:]
		}
	}
	return nil
}

// ReadAt implements io.ReaderAt.
func (f *remoteFile) ReadAt(dst []byte, at int64) (int, error) {
	if i, found := slices.BinarySearchFunc(f.chunks, at, func(c columnar.Chunk, at int64) int { return cmp.Compare(c.At, at) }); found {
		f.touched = append(f.touched, f.chunks[i].ID)
	}
	if have := f.find(at, len(dst)); have != nil {
		return copy(dst, have), nil
	}
	p, err := f.fetch(at, len(dst))
	if err != nil {
		return 0, err
	}
	f.parts = append(f.parts, p)
	return copy(dst, p.bytes), nil
}

func (f *remoteFile) fetch(at int64, size int) (p filePart, err error) {
	t := f.reader.tier
	if t.cfg.Store == nil {
		return p, archiveUnavailable(errNoArchive)
	}
	ctx, cancel := context.WithTimeout(f.reader.ctx, maxColdWait)
	defer cancel()
	if err = t.requests.Acquire(ctx, 1); err == nil {
		p = filePart{at, make([]byte, size)}
		err = t.cfg.Store.ReadAt(ctx, f.segment, p.bytes, f.at+at)
		t.requests.Release(1)
	}
	switch scan := f.reader.ctx; {
	case err == nil:
		t.counts.bytesFetched.Add(int64(size))
	case scan.Err() != nil:
		return filePart{}, fault.Wrap(fault.KindOfContext(scan), scan.Err(), "reading from the archive")
	case !isDamage(err) && !isCold(err):
		t.counts.archiveErrors.Add(1)
		err = archiveUnavailable(err)
	}
	t.blocks.noteRequest(err)
	return p, err
}
