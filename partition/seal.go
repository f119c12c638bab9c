package partition

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/sealing"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/storage"
)

// This file maintains one invariant: a sealed batch can be rebuilt from the first column file of its log that ends above its offset.
// A write that deletes or hides a file therefore restores the batches that its successor lacks.

const (
	// stubsPerWrite bounds the batches that one write replaces, because appends queue behind it.
	stubsPerWrite = 1024
	// restoredPerWrite bounds the bytes of the batches that one write restores. A series file can have gigabytes of them.
	restoredPerWrite = 16 << 20
	// smallRecordsBytes is the size up to which the records of a file are stored whatever that saves.
	smallRecordsBytes = 1 << 10
)

// NewFile is a column file to be stored.
type NewFile struct {
	Content   []byte
	From, End ids.Offset
	Replaces  ids.Offset // the end of a file that begins in the range and ends later, or 0
	// HasRows reports that the file has the rows of its range. Without them, only uncompressed batches get smaller.
	HasRows bool
	Format  string // of the stream
	// Layouts and Unpacked are by-products of decoding the rows. They save time, and may be nil.
	Layouts  formats.RowLayouts
	Unpacked *Unpacked
	// MaxBytes bounds the uncompressed batches that the file replaces. They are in memory at once.
	MaxBytes int
	// Rebuilds is set for a series file or a fetched one, which has its records already. It has the checksums of the batches that it rebuilds.
	Rebuilds map[ids.Offset]uint32
	fetched  bool // another replica has verified Rebuilds with its own batches
	// Step is called about every millisecond.
	Step func()
}

// Replace stores a file, deletes those that end in its range, seals the batches that it can rebuild, and waits for the disk.
// Errors: replica.ErrLogChanged if the log has changed in the meantime; as Read; those of a full disk.
func (c *ColumnFiles) Replace(ctx context.Context, f *NewFile) error {
	return c.hd.ReportDamage(c.reseal(ctx, f.From, max(f.End, f.Replaces), f))
}

// Discard restores the batches of the local file that ends at an offset, deletes the file, and waits for the disk. Errors: as Replace.
func (c *ColumnFiles) Discard(ctx context.Context, end ids.Offset) error {
	return c.hd.ReportDamage(c.reseal(ctx, end-1, end, &NewFile{}))
}

// Repair reports that the local file that ends at an offset is damaged, and waits briefly. It returns nil if the batches have been restored and
// the file deleted. Errors: ReasonDamaged; those of the store.
func (c *ColumnFiles) Repair(ctx context.Context, end ids.Offset, cause error) error {
	if stored, err := c.Next(end-1, nil); stored != end { // another reader came first
		return err
	}
	return awaitRepair(ctx, c.hd.reportDamagedFile(c.stream, end-1, cause))
}

// reseal deletes the files that end above `from` and at most at `to`, and stores f unless it is empty.
func (c *ColumnFiles) reseal(ctx context.Context, from, to ids.Offset, f *NewFile) error {
	version, err := c.settledVersion(ctx)
	if err != nil {
		return err
	}
	s := &sealWrite{ColumnFiles: c, file: f, snapshot: c.owner.store.Snapshot(), content: f.Content, unpacked: f.Unpacked}
	if s.unpacked == nil {
		s.unpacked = NewUnpacked()
		defer s.unpacked.Close()
	}
	s.writeRestored = func() (err error) {
		slices.SortFunc(s.restored, byBase)
		version, err = c.write(ctx, version, nil, s.restored)
		return cmp.Or(err, c.owner.store.Room())
	}
	err = s.prepare(from, to)
	if err := cmp.Or(err, s.snapshot.Close()); err != nil {
		return err
	}
	// A crash between these writes leaves some batches unsealed beside their file, which only costs space.
	n := min(len(s.stubs), stubsPerWrite)
	batches := slices.Concat(s.restored, s.stubs[:n])
	slices.SortFunc(batches, byBase)
	for files := s.files; files != nil || len(batches) > 0; files = nil {
		if version, err = c.write(ctx, version, files, batches); err != nil {
			return err
		}
		s.stubs = s.stubs[n:]
		n = min(len(s.stubs), stubsPerWrite)
		batches = s.stubs[:n]
	}
	return nil
}

func byBase(a, b replica.StoredBatch) int { return cmp.Compare(a.Base, b.Base) }

// settledVersion returns the log's version, once the store shows it.
func (c *ColumnFiles) settledVersion(ctx context.Context) (replica.LogVersion, error) {
	l, err := c.hd.Log(c.log)
	if err == nil && l.Version.Sealing {
		c.hd.awaitWrites(ctx)
		l, err = c.hd.Log(c.log)
	}
	if err == nil && (l.Version.Sealing || !l.Version.SameRecords(c.version)) {
		err = replica.ErrLogChanged
	}
	return l.Version, cmp.Or(err, c.owner.store.Room(), c.owner.writes.err())
}

// write calls Rewriter.Reseal, waits for the disk, and returns the version that the write has made.
func (c *ColumnFiles) write(ctx context.Context, read replica.LogVersion, files []logformat.Mutation, batches []replica.StoredBatch) (made replica.LogVersion, err error) {
	err = replica.ErrLogChanged
	c.hd.Update(func(r *replica.Replica) {
		if r.Rewriter().Reseal(c.stream, read, files, batches) {
			made, err = r.Log(c.log).Version, nil
		}
	})
	c.hd.awaitWrites(ctx)
	made.Sealing = false
	return made, cmp.Or(err, ctx.Err())
}

// sealWrite prepares the writes of reseal.
type sealWrite struct {
	*ColumnFiles
	file     *NewFile
	snapshot *storage.Snapshot

	batches  []sealing.Batch // that the new file may replace
	heads    []candidate     // of those
	bytes    int
	unpacked *Unpacked

	content         []byte
	replaced        int64 // payload bytes of the batches that it has sealed
	files           []logformat.Mutation
	restored, stubs []replica.StoredBatch
	restoredBytes   int
	writeRestored   func() error // ahead of the files, which is safe: a restored batch needs none
}

type candidate struct {
	logformat.Header
	codec recordbatch.Codec
	stub  []byte // if it is sealed already
}

func (s *sealWrite) prepare(from, to ids.Offset) error {
	p, first := s.hd.r.ID(), from
	for after := from; after < to; {
		end, err := logformat.NextColumnFile(s.snapshot, p, s.stream, after, nil)
		if err == nil && end != 0 && after == from { // its sealed batches may begin below `from`
			first, err = logformat.LastColumnFile(s.snapshot, p, s.stream, from)
		}
		if err != nil {
			return err
		}
		if after = end; end == 0 || end > to {
			break
		}
		s.files = append(s.files, logformat.Mutation{Key: storage.ColumnFileKey(p, s.stream, end)})
	}
	if len(s.files) == 0 && s.content == nil {
		return nil
	}
	if s.stream == s.log {
		if err := s.collect(first, to); err != nil {
			return err
		}
		if err := s.pack(); err != nil {
			return err
		}
	}
	if s.content != nil {
		s.files = append(s.files, logformat.PutColumnFile(p, s.stream, s.file.End, s.content, s.replaced))
	}
	return nil
}

// collect chooses the batches in a range that the new file may replace, and restores the other sealed ones.
func (s *sealWrite) collect(from, to ids.Offset) error {
	at := logformat.Locator{Partition: s.hd.r.ID(), Stream: s.log, Next: from}
	it, err := s.snapshot.Iter(storage.LogKey(at.Partition, s.log, from), storage.LogKey(at.Partition, s.log, to))
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		head, err := at.DecodeHeader(it)
		if err != nil {
			return err
		}
		if checksum, verified := s.file.Rebuilds[head.Base]; verified {
			if err := s.replaceVerified(&at, it, &head, checksum); err != nil {
				return err
			}
			continue
		}
		wanted := head.Base >= s.file.From && head.End() <= s.file.End && !head.Flags.Has(logformat.FlagControl) && s.bytes < s.file.MaxBytes &&
			(s.file.HasRows || head.Compression == millracev1.Compression_COMPRESSION_NONE)
		if !wanted && head.Form != logformat.Sealed {
			continue
		}
		if b, found := s.unpacked.find(&head); found && wanted && s.file.HasRows {
			s.add(candidate{Header: head, codec: b.codec}, b.raw)
			continue
		}
		_, payload, err := at.Decode(it)
		if err == nil && wanted {
			err = s.consider(&head, payload)
		} else if err == nil {
			err = s.restore(head, payload)
		}
		if err != nil {
			return err
		}
	}
	return it.Error()
}

// replaceVerified seals the batch at the iterator, which the new file rebuilds with a checksum.
func (s *sealWrite) replaceVerified(at *logformat.Locator, it *storage.Iter, head *logformat.Header, checksum uint32) error {
	codec := recordbatch.None
	// The header has the checksum of an uncompressed batch, whose payload therefore need not be read.
	if s.file.fetched && (head.Form != logformat.Original || head.PayloadCRC != checksum) {
		_, payload, err := at.Decode(it)
		if err != nil {
			return err
		}
		var b logformat.Batch
		if head.FillBatch(&b, payload); head.Form != logformat.Sealed {
			raw, err := s.unpacked.uncompress(&b)
			if err != nil {
				return ErrOtherRecords
			}
			b.CRC, codec = formats.Checksum(raw), codecOf(&b)
		}
		if b.CRC != checksum {
			return ErrOtherRecords
		}
	}
	if s.replaced += int64(head.PayloadLen); head.Form != logformat.Sealed {
		s.stubs = append(s.stubs, replica.StoredBatch{Base: head.Base, End: head.End(), Value: head.Seal(checksum, codec)})
	}
	return nil
}

// consider adds a batch to s.batches, unless it is not sealed and should stay so.
func (s *sealWrite) consider(head *logformat.Header, payload []byte) (err error) {
	var b logformat.Batch
	head.FillBatch(&b, payload)
	c, raw := candidate{Header: *head, codec: b.Codec}, []byte(nil)
	switch {
	case head.Form == logformat.Sealed:
		rebuilt, err := s.owner.rebuilt.rebuildIn(s.snapshot, head, b.CRC)
		if err != nil {
			return err
		}
		c.stub, raw = slices.Clone(payload), rebuilt.Payload(head.Base, b.CRC)
	case b.Kafka && !s.file.HasRows && codecOf(&b) != recordbatch.None:
		return nil
	default:
		// A payload that cannot be decompressed has passed its checksum, so it arrived like that.
		if raw, err = s.unpacked.Add(&b); err != nil {
			return nil
		}
		c.codec = codecOf(&b)
	}
	s.add(c, raw)
	return nil
}

// add adds a batch to s.batches, unless it is too large to be sealed.
func (s *sealWrite) add(c candidate, raw []byte) {
	if c.stub != nil || len(raw) <= min(sealing.MaxBatchBytes, s.owner.maxBatchBytes/2) {
		s.batches, s.heads, s.bytes = append(s.batches, sealing.Batch{Base: c.Base, Kafka: c.Kafka, Raw: raw}), append(s.heads, c), s.bytes+len(raw)
	}
	s.file.Step()
}

// pack adds the records to the new file, if that saves a quarter of their space or some are sealed already.
func (s *sealWrite) pack() error {
	if len(s.batches) == 0 {
		return nil
	}
	packed, identical, err := sealing.Pack(s.content, s.file.Format, s.file.Layouts, s.batches, s.file.Step)
	if err != nil {
		return fault.New(fault.Internal, "cannot store the records from offset %d: %v", s.file.From, err) // the replica is not to blame
	}
	var replaced int64
	sealed := false
	for i, c := range s.heads {
		switch {
		case identical[i]:
			if replaced, sealed = replaced+int64(c.PayloadLen), sealed || c.stub != nil; c.stub == nil {
				s.stubs = append(s.stubs, replica.StoredBatch{Base: c.Base, End: c.End(), Value: c.Seal(formats.Checksum(s.batches[i].Raw), c.codec)})
			}
		case c.stub != nil:
			if err := s.restore(c.Header, c.stub); err != nil {
				return err
			}
		}
	}
	if sealed || int64(len(packed)-len(s.content)) <= max(replaced-replaced/4, smallRecordsBytes) {
		s.content, s.replaced = packed, replaced
	} else {
		s.stubs = nil
	}
	return nil
}

func (s *sealWrite) restore(head logformat.Header, stub []byte) error {
	payload, err := s.owner.rebuilt.unseal(s.snapshot, &head, stub)
	s.restored = append(s.restored, replica.StoredBatch{Base: head.Base, End: head.End(), Value: append(head.Bytes(len(payload)), payload...)})
	if s.restoredBytes += len(payload); err == nil && s.restoredBytes >= restoredPerWrite {
		err = s.writeRestored()
		s.restored, s.restoredBytes = nil, 0
	}
	return err
}
