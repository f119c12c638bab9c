package backup

import (
	"context"
	"fmt"
	"strings"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage/objstore"
)

// damageFolder has an empty file, damaged/NAME, for each file NAME that was found damaged.
const damageFolder = "damaged"

// KnownDamage returns the names of the files that are recorded as damaged.
func KnownDamage(ctx context.Context, s Store) (map[string]bool, error) {
	names := map[string]bool{}
	err := s.List(ctx, damageFolder, func(e objstore.Entry) error {
		name := strings.TrimPrefix(e.Name, damageFolder+"/")
		if _, ok := parseName(name); ok || isSegment(name) {
			names[name] = true
		}
		return nil
	})
	return names, err
}

// RecordDamage records in the archive that a file is damaged, or that it is intact again.
func RecordDamage(ctx context.Context, s Store, name string, damaged bool) error {
	if damaged {
		return s.Put(ctx, damageFolder+"/"+name, nil)
	}
	return s.Delete(ctx, damageFolder+"/"+name)
}

// survey is what is known about an archive's files without reading them.
type survey struct {
	store   Store
	sizes   map[string]int64
	damaged map[string]bool
}

func takeSurvey(ctx context.Context, s Store) (*survey, error) {
	damaged, err := KnownDamage(ctx, s)
	if err != nil {
		return nil, err
	}
	v := &survey{store: s, sizes: map[string]int64{}, damaged: damaged}
	for _, dir := range []string{filesFolder, segmentsFolder} {
		if err := s.List(ctx, dir, func(e objstore.Entry) error { v.sizes[e.Name] = e.Size; return nil }); err != nil {
			return nil, err
		}
	}
	return v, nil
}

// problem describes the first file of a backup that is missing or known to be damaged. It returns "" if there is none.
func (v *survey) problem(m *internalv1.BackupManifest) string {
	for _, p := range m.Partitions {
		for _, f := range FilesOf(p) {
			switch size, listed := v.sizes[f.Name]; {
			case !listed:
				return fmt.Sprintf("%s is missing", v.store.URL(f.Name))
			case size != f.Size || v.damaged[f.Name]:
				return fmt.Sprintf("%s is damaged", v.store.URL(f.Name))
			}
		}
	}
	return ""
}
