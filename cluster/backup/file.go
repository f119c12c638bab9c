package backup

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage/objstore"
)

const (
	// FileBytes is from where on a file takes no more records, in bytes before compression.
	FileBytes = 64 << 20
	// maxFile bounds a file, as it is stored and in memory: it may end with a large record.
	maxFile = 512 << 20
	// maxRecord bounds a record: a batch, or a chunk of a store's pairs.
	maxRecord = 256 << 20
)

// kind is what a file holds.
type kind string

const (
	kindLog   kind = "log"
	kindFacts kind = "facts"
	kindState kind = "state"
)

// fileName is what a file's name says.
type fileName struct {
	timeline    string
	partition   uint32
	kind        kind
	first, last uint64 // of a log, as in BackupFile
	epoch, boot uint64
	sum         [sha256.Size]byte
}

const filesFolder = "files"

func (n *fileName) String() string {
	dir := fmt.Sprintf("%s/%s/%04d/%s-", filesFolder, n.timeline, n.partition, n.kind)
	if n.kind == kindLog {
		dir += fmt.Sprintf("%020d-%020d-%d.%d-", n.first, n.last, n.epoch, n.boot)
	}
	return dir + hex.EncodeToString(n.sum[:])
}

// parseName is the inverse of String. What it takes is a path within the archive.
func parseName(name string) (n fileName, ok bool) {
	parts := strings.Split(name, "/")
	if len(parts) != 4 || parts[0] != filesFolder {
		return n, false
	}
	n.timeline = parts[1]
	p, err := strconv.ParseUint(parts[2], 10, 32)
	fields := strings.Split(parts[3], "-")
	sum, herr := hex.DecodeString(fields[len(fields)-1])
	if err != nil || herr != nil || len(sum) != len(n.sum) {
		return n, false
	}
	n.partition, n.kind = uint32(p), kind(fields[0])
	copy(n.sum[:], sum)
	switch {
	case n.kind == kindLog && len(fields) == 5:
		var errs [4]error
		n.first, errs[0] = strconv.ParseUint(fields[1], 10, 64)
		n.last, errs[1] = strconv.ParseUint(fields[2], 10, 64)
		epoch, boot, _ := strings.Cut(fields[3], ".")
		n.epoch, errs[2] = strconv.ParseUint(epoch, 10, 64)
		n.boot, errs[3] = strconv.ParseUint(boot, 10, 64)
		if errors.Join(errs[:]...) != nil || n.first == 0 || n.last < n.first {
			return n, false
		}
	case n.kind != kindFacts && n.kind != kindState || len(fields) != 2:
		return n, false
	}
	return n, clusterForm.MatchString(n.timeline) && n.String() == name
}

// clusterForm is what a cluster's id may be in a path.
var clusterForm = regexp.MustCompile(`^[0-9A-Za-z]{1,64}$`)

// file is what a manifest says of a file of this name.
func (n *fileName) file(size int64) *internalv1.BackupFile {
	f := &internalv1.BackupFile{Name: n.String(), Size: size, Sha256: bytes.Clone(n.sum[:]), First: n.first, Last: n.last}
	if n.kind == kindLog {
		f.LastTerm = &internalv1.LogTerm{Epoch: n.epoch, Boot: n.boot}
	}
	return f
}

// ReadFile returns a file's content as it is stored, once its checksum was found right. Errors: Corrupted for a file that is damaged or missing.
func ReadFile(ctx context.Context, s Store, f *internalv1.BackupFile) ([]byte, error) {
	r, err := s.Open(ctx, f.Name)
	if errors.Is(err, objstore.ErrMissing) {
		return nil, fault.New(fault.Corrupted, "%s is missing", s.URL(f.Name))
	}
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if f.Size < 0 || f.Size > maxFile {
		return nil, fault.New(fault.Corrupted, "%s: its manifest declares an invalid size of %d bytes", s.URL(f.Name), f.Size)
	}
	var content bytes.Buffer
	if _, err := content.ReadFrom(io.LimitReader(r, f.Size+1)); err != nil {
		return nil, fault.Wrap(fault.Unavailable, err, "%s", s.URL(f.Name))
	}
	if int64(content.Len()) != f.Size {
		return nil, fault.New(fault.Corrupted, "%s is damaged: it does not have the expected size of %d bytes", s.URL(f.Name), f.Size)
	}
	if got := sha256.Sum256(content.Bytes()); !bytes.Equal(got[:], f.Sha256) {
		return nil, fault.New(fault.Corrupted, "%s is damaged: its SHA-256 is wrong", s.URL(f.Name))
	}
	return content.Bytes(), nil
}

// Records reads a file and calls fn with its records, in order; a record is valid during the call. Errors as ReadFile, and fn's.
func Records(ctx context.Context, s Store, f *internalv1.BackupFile, fn func(record []byte) error) error {
	content, err := ReadFile(ctx, s, f)
	if err != nil {
		return err
	}
	if err := decodeRecords(content, fn); err != nil {
		return fault.Wrap(fault.KindOf(err), err, "%s", s.URL(f.Name))
	}
	return nil
}

// Entries is Records for a file of a log. An entry isn't used again.
func Entries(ctx context.Context, s Store, f *internalv1.BackupFile, fn func(*internalv1.LogEntry) error) error {
	return Records(ctx, s, f, func(record []byte) error {
		e := &internalv1.LogEntry{}
		if err := proto.Unmarshal(record, e); err != nil {
			return fault.Wrap(fault.Corrupted, err, "a log entry")
		}
		return fn(e)
	})
}

func decodeRecords(content []byte, fn func(record []byte) error) error {
	z, err := zstd.NewReader(bytes.NewReader(content), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxFile))
	if err != nil {
		return fault.Wrap(fault.Internal, err, "zstd")
	}
	defer z.Close()
	r := bufio.NewReaderSize(z, 256<<10)
	var record []byte
	for {
		n, err := binary.ReadUvarint(r)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fault.Wrap(fault.Corrupted, err, "it is damaged")
		}
		if n > maxRecord {
			return fault.New(fault.Corrupted, "it is damaged: invalid record length of %d bytes", n)
		}
		// Memory grows with what is there, not with what a length promises.
		buf := bytes.NewBuffer(record[:0])
		if got, err := io.CopyN(buf, r, int64(n)); err != nil {
			return fault.Wrap(fault.Corrupted, err, "it is damaged: a record has %d bytes instead of %d", got, n)
		}
		record = buf.Bytes()
		if err := fn(record); err != nil {
			return err
		}
	}
}

func compress(raw []byte) []byte {
	z, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err != nil {
		panic(err) // only of wrong options
	}
	return z.EncodeAll(raw, nil)
}

// decompress is for small things; limit bounds what comes out.
func decompress(body []byte, limit int) ([]byte, error) {
	z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(uint64(limit)))
	if err != nil {
		panic(err) // only of wrong options
	}
	defer z.Close()
	raw, err := z.DecodeAll(body, nil)
	if err != nil {
		return nil, fault.Wrap(fault.Corrupted, err, "it is damaged")
	}
	return raw, nil
}
