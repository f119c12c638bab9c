package partition

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// One replica builds a column file and verifies that it rebuilds its batches. The others fetch the file with the checksums of those
// batches, and seal each of their own that has the same.

const (
	// stubsPerMessage bounds the checksums in one response.
	stubsPerMessage = 1 << 16
	// twinTimeout bounds a repair's request for a file, because readers wait meanwhile.
	twinTimeout = time.Second
)

// ErrOtherRecords means that a fetched file was built from records that differ from this replica's.
var ErrOtherRecords = fault.New(fault.Conflict, "the column file of another replica has other records")

// ErrFetchFailed means that another node is unreachable.
var ErrFetchFailed = fault.New(fault.Unavailable, "could not fetch a column file")

// Fetch returns the first usable file of another replica that ends above one offset and begins below another, or nil. Pass it to Replace.
// Errors: Unavailable, also if this replica has yet to commit the file's batches or the replicas are at different steps of an erasure.
func (c *ColumnFiles) Fetch(ctx context.Context, node ids.NodeID, after, before ids.Offset) (*NewFile, error) {
	conn, err := c.owner.peers.Conn(node)
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrFetchFailed, err)
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	stream, err := internalv1.NewReplicationClient(conn).FetchColumnFile(ctx, &internalv1.FetchColumnFileRequest{
		To: string(node), Partition: uint32(c.hd.ID()), Stream: uint64(c.stream), After: uint64(after), Before: uint64(before), Erasures: c.version.Erasures,
	})
	var parts logformat.FileAssembler
	f := &NewFile{Rebuilds: map[ids.Offset]uint32{}, fetched: true, Step: func() {}}
	for err == nil {
		var m *internalv1.FetchColumnFileResponse
		if m, err = stream.Recv(); err == nil {
			err = f.add(m, &parts)
		}
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("%w: node %s does not respond", ErrFetchFailed, c.owner.cluster.memberName(node))
	} else if !errors.Is(err, io.EOF) {
		return nil, fault.New(fault.Unavailable, "node %s cannot send a column file: %v", c.owner.cluster.memberName(node), fault.FromGRPC(err))
	}
	if f.Content == nil {
		return nil, nil
	}
	r, err := columnscan.RangeOf(bytes.NewReader(f.Content), int64(len(f.Content)))
	if err != nil || r.End != f.End || f.End <= after {
		return nil, fault.New(fault.Unavailable, "node %s sent an invalid column file", c.owner.cluster.memberName(node))
	}
	if l, err := c.hd.Log(c.log); err != nil || l.Committed < f.End {
		return nil, cmp.Or[error](err, fault.New(fault.Unavailable, "the batches of a column file are not committed here yet"))
	}
	f.From = r.From
	return f, nil
}

// add takes one response to Fetch.
func (f *NewFile) add(m *internalv1.FetchColumnFileResponse, parts *logformat.FileAssembler) error {
	if len(m.Bases) != len(m.Checksums) {
		return fault.New(fault.Corrupted, "the response has %d batches and %d checksums", len(m.Bases), len(m.Checksums))
	}
	for i, base := range m.Bases {
		f.Rebuilds[ids.Offset(base)] = m.Checksums[i]
	}
	if m.Part == nil {
		return nil
	}
	whole, err := parts.Add(m.Part)
	if whole != nil {
		f.Content, f.End = whole.Content, whole.End
	}
	return err
}

// FetchColumnFile implements internalv1.ReplicationServer.
func (s *replicationService) FetchColumnFile(req *internalv1.FetchColumnFileRequest, out grpc.ServerStreamingServer[internalv1.FetchColumnFileResponse]) error {
	hd, err := s.replicas.beginCall(s.life, req.To, req.Partition)
	if err != nil {
		return err
	}
	defer s.life.tasks.Done()
	if err := s.providing.Acquire(out.Context(), 1); err != nil {
		return err
	}
	defer s.providing.Release(1)
	c := s.files.ColumnFiles(hd.ID(), ids.StreamID(req.Stream))
	if c == nil || c.version.Erasures != req.Erasures {
		return fault.New(fault.Unavailable, "the column files of stream %d cannot be read now", req.Stream)
	}
	if _, err := c.settledVersion(out.Context()); err != nil && fault.KindOf(err) != fault.Exhausted { // a file may get its stubs in several writes
		return err
	}
	snapshot := s.store.Snapshot()
	defer snapshot.Close()
	if !c.SameLog(s.files.ColumnFiles(hd.ID(), c.stream)) {
		return replica.ErrLogChanged
	}
	return hd.ReportDamage(c.sendFile(snapshot, ids.Offset(req.After), ids.Offset(req.Before), out.Send))
}

// sendFile sends the first usable file in a range, if there is one, and the checksums of the batches that it has sealed.
func (c *ColumnFiles) sendFile(snapshot *storage.Snapshot, after, before ids.Offset, send func(*internalv1.FetchColumnFileResponse) error) error {
	p, def := c.hd.ID(), c.hd.logOf(c.log).Catalog.Streams[c.stream].GetStream()
	var r columnscan.Range
	for usable := false; !usable; {
		end, err := logformat.NextColumnFile(snapshot, p, c.stream, after, func(file io.ReaderAt, size int64) (err error) {
			if def != nil {
				r, usable, err = columnscan.Inspect(def, file, size)
			}
			return err
		})
		if err != nil || end == 0 || r.From >= before {
			return err
		}
		after = end
	}
	f, err := logformat.ReadShippedFile(snapshot, p, c.stream, after-1, verifyFile)
	if f == nil {
		return err
	}
	if err := c.sendStubs(snapshot, r.From, f.End, send); err != nil {
		return err
	}
	return f.Send(func(part *internalv1.ColumnFilePart) error {
		return send(&internalv1.FetchColumnFileResponse{Part: part})
	})
}

// sendStubs sends the checksums of the batches that the file with a range has sealed.
func (c *ColumnFiles) sendStubs(snapshot *storage.Snapshot, from, end ids.Offset, send func(*internalv1.FetchColumnFileResponse) error) error {
	if c.stream != c.log {
		return nil
	}
	at := logformat.Locator{Partition: c.hd.ID(), Stream: c.log}
	previous, err := logformat.LastColumnFile(snapshot, at.Partition, c.log, end-1) // the stubs below it were verified with another file
	if err != nil {
		return err
	}
	it, err := snapshot.Iter(storage.LogKey(at.Partition, c.log, max(from, previous)), storage.LogKey(at.Partition, c.log, end))
	if err != nil {
		return err
	}
	defer it.Close()
	m := &internalv1.FetchColumnFileResponse{}
	for ok := it.First(); ok; ok = it.Next() {
		if it.ValueLen() != logformat.HeaderLen+logformat.StubLen {
			continue
		}
		head, stub, err := at.Decode(it)
		if err != nil {
			return err
		}
		if head.Form == logformat.Sealed {
			m.Bases, m.Checksums = append(m.Bases, uint64(head.Base)), append(m.Checksums, logformat.StubChecksum(stub))
		}
		if len(m.Bases) == stubsPerMessage {
			if err := send(m); err != nil {
				return err
			}
			m = &internalv1.FetchColumnFileResponse{}
		}
	}
	return cmp.Or(it.Error(), send(m))
}

// fetchTwin replaces a damaged file with the same one from another replica, and reports whether it has.
func (r *repair) fetchTwin(ctx context.Context) bool {
	files := r.repairer.files.ColumnFiles(r.Partition, r.Object)
	if files == nil {
		return false
	}
	for _, node := range r.repairer.cluster.otherReplicas(r.hd) {
		briefly, cancel := context.WithTimeout(ctx, twinTimeout)
		f, _ := files.Fetch(briefly, node, r.To-1, r.To) // the batches are fetched instead, which reports an unreachable node
		if cancel(); f != nil && f.End == r.To && files.reseal(ctx, f.From, f.End, f) == nil {
			return true
		}
	}
	return false
}
