package files

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/internal/fault"
)

// maxTableFiles bounds the files of a snapshot that the sink lists in memory, at about 500 bytes each.
const maxTableFiles = 500_000

var errTooManyFiles = fault.New(fault.TooLarge, "the table has more than %d files; compact it with Iceberg's rewrite_data_files, or use fewer partitions", maxTableFiles)

// liveFile is what the sink remembers of a manifest's entry.
type liveFile struct {
	path, manifest          string
	content                 int32
	size, records, sequence int64
	tuple                   tuple

	lower, upper []byte   // of a data file: the bounds of the key's first column, if they are known
	targets      []string // of a position delete file: the data files that it refers to
	byKey        bool     // an equality delete file has the sink's key and applies to all partitions
}

// contents lists the files of a snapshot, from old to new.
type contents struct {
	data, positions, equalities []*liveFile

	byPath  map[string]*liveFile
	deletes map[string][]*liveFile // the position delete files of each data file
}

// contents lists the current snapshot. It reads only the manifests that the previous call has not seen.
func (t *icebergTable) contents(ctx context.Context, m *tableMetadata) (*contents, error) {
	manifests, err := t.files.manifests(ctx, m.current())
	if err != nil {
		return nil, err
	}
	count := 0
	for _, f := range manifests {
		if count += f.files(); count > maxTableFiles {
			return nil, errTooManyFiles
		}
	}
	var all []*liveFile
	listed := map[string][]*liveFile{}
	for _, f := range manifests {
		files, known := t.listed[f.Path]
		if !known {
			if files, err = t.listManifest(ctx, f); err != nil {
				return nil, err
			}
		}
		listed[f.Path], all = files, append(all, files...)
	}
	t.listed = listed
	slices.SortFunc(all, func(a, b *liveFile) int {
		return cmp.Or(cmp.Compare(a.sequence, b.sequence), cmp.Compare(a.path, b.path))
	})
	c := &contents{byPath: map[string]*liveFile{}, deletes: map[string][]*liveFile{}}
	for _, f := range all {
		switch c.byPath[f.path] = f; f.content {
		case contentRows:
			c.data = append(c.data, f)
		case contentPositionDeletes:
			c.positions = append(c.positions, f)
			for _, target := range f.targets {
				c.deletes[target] = append(c.deletes[target], f)
			}
		default:
			c.equalities = append(c.equalities, f)
		}
	}
	return c, nil
}

func (t *icebergTable) listManifest(ctx context.Context, from manifest) (files []*liveFile, err error) {
	err = t.files.eachEntry(ctx, from, func(e manifestEntry, typ *partitionType) error {
		d := e.File
		if d.Records < 0 || d.Records > maxFileRows {
			return fault.New(fault.Unsupported, "%s has %d rows, but the sink supports at most %d; rewrite the table with smaller files", d.Path, d.Records, maxFileRows)
		}
		f := &liveFile{path: d.Path, manifest: from.Path, content: d.Content, size: d.Size, records: d.Records, sequence: *e.Sequence, tuple: typ.tuple(d.Partition)}
		files = append(files, f)
		switch {
		case d.Content == contentPositionDeletes:
			lower, upper := d.bounds(deletedPathID)
			if len(lower) == 0 || !bytes.Equal(lower, upper) {
				return t.cachePositions(ctx, f) // finds the targets
			}
			f.targets = []string{string(lower)}
		case len(t.key) == 0:
		case d.Content == contentRows:
			f.lower, f.upper = d.bounds(t.key[0].id)
		case d.EqualityIDs != nil && len(*d.EqualityIDs) == len(t.key) && len(typ.names) == 0:
			f.byKey = !slices.ContainsFunc(t.key, func(s *shape) bool { return !slices.Contains(*d.EqualityIDs, int32(s.id)) })
		}
		return nil
	})
	return files, err
}

// fileChanges is the difference between a snapshot and its parent.
type fileChanges struct {
	added   []addedFile
	removed map[string]*liveFile
	// whole removes all files of the parent. maintenance means that the table's rows stay the same.
	whole, maintenance bool
}

func (ch *fileChanges) remove(f *liveFile) {
	if ch.removed == nil {
		ch.removed = map[string]*liveFile{}
	}
	ch.removed[f.path] = f
}

// removeDangling removes the position delete files whose data files are all gone.
func (ch *fileChanges) removeDangling(c *contents) {
	for _, f := range c.positions {
		if !slices.ContainsFunc(f.targets, func(url string) bool { return c.byPath[url] != nil && ch.removed[url] == nil }) {
			ch.remove(f)
		}
	}
}
