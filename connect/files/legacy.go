package files

import (
	"context"
	"io"
	"slices"

	"github.com/parquet-go/parquet-go"
)

// This file handles the Iceberg tables of earlier sinks. Release 0.2.0 recorded neither a sink's ID in its snapshots nor its name in the table's
// properties. Releases up to 0.3.0 wrote equality delete files.

// isLegacy reports whether release 0.2.0 wrote a manifest for this sink. Such a file names no codec and has no tag, so it is always rewritten.
func (t *icebergTable) isLegacy(m *tableMetadata, f manifest) bool {
	if t.files.wrote(f.Path) {
		return false
	}
	s := m.snapshot(f.Snapshot)
	return s != nil && s.Summary[summaryID] == "" && s.Summary[summarySink] == t.name
}

// lastSinkName returns the name of the last sink that committed a snapshot. It stands in for a missing propertyName.
func lastSinkName(m *tableMetadata) string {
	for _, s := range slices.Backward(m.Snapshots) {
		if name := s.Summary[summarySink]; name != "" {
			return name
		}
	}
	return ""
}

// convertAtMost bounds the equality delete files that one commit converts.
const convertAtMost = 5000

// convertEqualityDeletes replaces the oldest equality delete files with position deletes.
func (t *icebergTable) convertEqualityDeletes(ctx context.Context, c *contents, ch *fileChanges) error {
	keys := &keySet{key: t.key}
	apply := func() error {
		return t.deleteKeys(ctx, c, keys, func(f *liveFile, sequence int64) bool { return f.sequence < sequence }, ch)
	}
	for _, f := range c.equalities {
		if !f.byKey {
			continue
		}
		if len(ch.removed) == convertAtMost || len(ch.removed) > 0 && int64(len(keys.numbers))+f.records > mostKeys {
			break
		}
		err := t.download(ctx, f, func(data io.ReaderAt) error {
			return readRows(ctx, f, data, scalarColumns(t.key), func(_ int64, row parquet.Row) error {
				if keys.put(row, f.sequence); len(keys.numbers) <= mostKeys {
					return nil
				}
				err := apply() // the resulting delete files may overlap, which the format allows
				keys = &keySet{key: t.key}
				return err
			})
		})
		if err != nil {
			return err
		}
		ch.remove(f)
	}
	return apply()
}
