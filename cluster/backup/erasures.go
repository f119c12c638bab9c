package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage/objstore"
)

// erasures is the directory with a file for each erasure that a cluster of the archive has made. The files are never deleted.
const erasures = "erasures"

// RecordErasures writes those of some erasures that an archive lacks. A file is the SHA-256 of the rest, and the message.
func RecordErasures(ctx context.Context, s Store, all []*internalv1.Erasure) error {
	missing := map[string]*internalv1.Erasure{}
	for _, e := range all {
		name := fmt.Sprintf("%s/%016x", erasures, e.Id)
		if e.Repeated { // it covers only its backup's ticks, so it must not stand in for the original
			name += fmt.Sprint("-", e.Tick)
		}
		if len(e.Erased) > 0 {
			missing[name] = e
		}
	}
	if len(missing) == 0 {
		return nil
	}
	if err := s.List(ctx, erasures, func(f objstore.Entry) error { delete(missing, f.Name); return nil }); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(missing)) {
		raw, err := proto.Marshal(missing[name])
		if sum := sha256.Sum256(raw); err == nil {
			err = s.Put(ctx, name, slices.Concat(sum[:], raw))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ReadErasures returns the erasures that an archive has recorded. Errors: Corrupted; those of the store.
func ReadErasures(ctx context.Context, s Store) (out []*internalv1.Erasure, _ error) {
	err := s.List(ctx, erasures, func(f objstore.Entry) error {
		if objstore.IsTemporary(f.Name) {
			return nil
		}
		content, err := objstore.ReadAll(ctx, s, f.Name, maxManifest)
		if err != nil {
			return err
		}
		e, raw := &internalv1.Erasure{}, content[min(len(content), sha256.Size):]
		if sum := sha256.Sum256(raw); !bytes.HasPrefix(content, sum[:]) || proto.Unmarshal(raw, e) != nil {
			return fault.New(fault.Corrupted, "%s is damaged; to restore without that erasure, delete the file", s.URL(f.Name))
		}
		out = append(out, e)
		return nil
	})
	return out, err
}

// recordErasures records the erasures of a backup's catalog, unless the previous backup of a series had the same ones.
func (t *taking) recordErasures(ctx context.Context) error {
	st := t.catalog
	if len(st.Erasures) == 0 {
		return nil
	}
	last := st.Erasures[len(st.Erasures)-1].Id
	if t.series.skipsListing() && t.series.erasure == last {
		return nil
	}
	err := RecordErasures(ctx, t.store, st.Erasures)
	if err == nil && t.series != nil {
		t.series.erasure = last
	}
	return err
}

// noteForgottenErasures warns if the catalog may have dropped erasures that it had not made yet at the previous backup. The location then never
// learns of them.
func (t *taking) noteForgottenErasures() {
	if st := t.catalog; t.earlier != nil && len(st.Erasures) > 0 && st.Erasures[0].Tick > t.earlier.Tick && catalog.MayHaveForgottenErasures(st) {
		t.files.note(fmt.Errorf("the cluster may have made more erasures since backup %s than it remembers, so restoring that or an earlier backup "+
			"may bring erased data back; prune them, and take backups more often", t.earlier.Id))
	}
}
