package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/maphash"
	"path"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage/objstore"
)

// A restored cluster reads the segments of its predecessor in place. Its pins, one for each partition, keep them from being deleted. A pin has a header
// line, one line for each segment, and the SHA-256 of all that.
const (
	pinsFolder = "pins"
	pinHeader  = "millrace pin 1\n"
	maxPin     = 256 << 20
)

func pinName(cluster string, p uint32) string {
	return fmt.Sprintf("%s/%s/%04d", pinsFolder, cluster, p)
}

// WritePin replaces the list of segments that a cluster has inherited in a partition. An empty list deletes the pin.
func WritePin(ctx context.Context, s Store, cluster string, p uint32, segments []string) error {
	if len(segments) == 0 {
		return s.Delete(ctx, pinName(cluster, p))
	}
	content := []byte(pinHeader + strings.Join(segments, "\n") + "\n")
	sum := sha256.Sum256(content)
	return s.Put(ctx, pinName(cluster, p), hex.AppendEncode(content, sum[:]))
}

// ReadPin returns what WritePin wrote.
func ReadPin(ctx context.Context, s Store, cluster string, p uint32) ([]string, error) {
	return readPin(ctx, s, pinName(cluster, p))
}

func readPin(ctx context.Context, s Store, name string) ([]string, error) {
	content, err := objstore.ReadAll(ctx, s, name, maxPin)
	if errors.Is(err, objstore.ErrMissing) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	end := bytes.LastIndexByte(content, '\n') + 1
	sum := sha256.Sum256(content[:end])
	list, ok := bytes.CutPrefix(content[:end], []byte(pinHeader))
	if !ok || string(content[end:]) != hex.EncodeToString(sum[:]) {
		return nil, fault.New(fault.Corrupted, "%s is damaged, or was written by a newer version", s.URL(name))
	}
	return strings.Fields(string(list)), nil
}

// SegmentSet is a set of segment names. It stores hashes to save memory, so it may report a name that it does not have, which only delays a deletion.
type SegmentSet struct {
	seed   maphash.Seed
	hashes map[uint64]struct{}
}

func (s *SegmentSet) add(name string) { s.hashes[maphash.String(s.seed, name)] = struct{}{} }

// Has reports whether the set contains a name.
func (s *SegmentSet) Has(name string) bool {
	_, ok := s.hashes[maphash.String(s.seed, name)]
	return ok
}

// NamedSegments returns the segments of a cluster that any backup or pin names. It fails if it cannot read one of them.
func NamedSegments(ctx context.Context, s Store, cluster string) (*SegmentSet, error) {
	prefix := segmentsFolder + "/" + cluster + "/"
	set := &SegmentSet{maphash.MakeSeed(), map[uint64]struct{}{}}
	add := func(name string) {
		if strings.HasPrefix(name, prefix) {
			set.add(name)
		}
	}
	addPinned := func(_, name string) error { add(name); return nil }
	// A restore writes a pin before its backup can be pruned, and a restored cluster writes a manifest before it shrinks its pin. Reading the pins before
	// and after the manifests sees a segment in both cases.
	if err := eachPinned(ctx, s, addPinned); err != nil {
		return nil, err
	}
	err := each(ctx, s, func(id string, m *internalv1.BackupManifest, err error) error {
		if err != nil {
			return fault.Wrap(fault.KindOf(err), err, "the segments that %s needs are unknown", s.URL(manifestName(id)))
		}
		for _, p := range m.Partitions {
			for _, f := range p.Segments {
				add(f.Name)
			}
		}
		return nil
	})
	if err == nil {
		err = eachPinned(ctx, s, addPinned)
	}
	if err != nil {
		return nil, err
	}
	return set, nil
}

func eachPinned(ctx context.Context, s Store, fn func(cluster, segment string) error) error {
	return s.List(ctx, pinsFolder, func(e objstore.Entry) error {
		if objstore.IsTemporary(e.Name) {
			return nil
		}
		segments, err := readPin(ctx, s, e.Name)
		for _, name := range segments {
			if err := fn(path.Base(path.Dir(e.Name)), name); err != nil {
				return err
			}
		}
		return err
	})
}
