package files

import (
	"cmp"
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/avro"
)

// Every commit adds a manifest, and every snapshot lists all manifests. Merging small ones keeps that list short.
const (
	mergeFrom     = 50        // small manifests of one kind
	mergeAtMost   = 500       // manifests in one commit
	smallManifest = 512 << 10 // bytes
)

// buildSnapshot writes the manifests of a snapshot that adds files to the table or, if replace is set, replaces its contents.
func (t *icebergTable) buildSnapshot(ctx context.Context, m *tableMetadata, files []dataFile, replace bool, tick uint64) (*snapshot, []manifest, error) {
	s := &snapshot{
		ID: 1 + rand.Int64N(math.MaxInt64), Sequence: m.LastSequence + 1, SchemaID: m.SchemaID, Summary: t.summary(files, tick),
		TimestampMs: max(time.Now().UnixMilli(), m.LastUpdatedMs), // readers reject times that go backwards
	}
	var manifests []manifest
	var err error
	if parent := m.current(); parent != nil {
		if s.Parent = parent.ID; replace {
			s.Summary["operation"] = "overwrite"
		} else if manifests, err = t.files.manifests(ctx, parent); err != nil {
			return nil, nil, err
		}
	}
	for _, content := range []int32{contentRows, contentPositionDeletes} {
		var entries []manifestEntry
		for _, f := range files {
			if min(f.Content, contentPositionDeletes) == content {
				entries = append(entries, manifestEntry{Status: statusAdded, SnapshotID: &s.ID, File: f})
			}
		}
		var merged []manifestEntry
		if manifests, merged, err = t.takeSmallManifests(ctx, m, manifests, content); err != nil {
			return nil, nil, err
		}
		if entries = append(merged, entries...); len(entries) == 0 {
			continue
		}
		written, err := t.files.writeManifest(ctx, m, s, content, entries)
		if err != nil {
			return nil, nil, err
		}
		manifests = append(manifests, written)
	}
	addTotals(s.Summary, manifests)
	return s, manifests, t.files.writeManifestList(ctx, s, manifests)
}

// addTotals adds the totals that query planners use. The specification makes them optional, but Spark's register_table fails without them.
func addTotals(summary map[string]string, manifests []manifest) {
	var rows, dataFiles, deleteFiles int64
	for _, f := range manifests {
		if files := int64(f.AddedFiles + f.ExistingFiles); f.Content == contentRows {
			rows, dataFiles = rows+f.AddedRows+f.ExistingRows, dataFiles+files
		} else {
			deleteFiles += files
		}
	}
	for name, total := range map[string]int64{"total-records": rows, "total-data-files": dataFiles, "total-delete-files": deleteFiles} {
		summary[name] = strconv.FormatInt(total, 10)
	}
}

func (t *icebergTable) summary(files []dataFile, tick uint64) map[string]string {
	var rows, deletes, dataFiles int64
	for _, f := range files {
		if f.Content == contentRows {
			rows, dataFiles = rows+f.Records, dataFiles+1
		} else {
			deletes += f.Records
		}
	}
	operation := "append"
	if deletes > 0 {
		operation = "overwrite"
	}
	return map[string]string{
		"operation": operation, summarySink: t.name, summaryID: t.id, summaryTick: strconv.FormatUint(tick, 10),
		"millrace.time":    time.UnixMicro(int64(tick)).UTC().Format(time.RFC3339Nano),
		"added-data-files": strconv.FormatInt(dataFiles, 10), "added-records": strconv.FormatInt(rows, 10), "added-delete-records": strconv.FormatInt(deletes, 10),
	}
}

// isLegacy reports whether an earlier release wrote a manifest for this sink. Such a file names no codec and has no tag, so it is always rewritten.
func (t *icebergTable) isLegacy(m *tableMetadata, f manifest) bool {
	if t.files.wrote(f.Path) {
		return false
	}
	s := m.snapshot(f.Snapshot)
	return s != nil && s.Summary[summaryID] == "" && s.Summary[summarySink] == t.name
}

// takeSmallManifests removes this sink's small manifests from a list if there are enough of them, and returns their entries for a new manifest.
func (t *icebergTable) takeSmallManifests(ctx context.Context, m *tableMetadata, manifests []manifest, content int32) ([]manifest, []manifestEntry, error) {
	var small, rest []manifest
	legacy := false
	for _, f := range manifests {
		if f.Content != content || f.Spec != m.SpecID || len(small) == mergeAtMost {
			rest = append(rest, f)
		} else if old := t.isLegacy(m, f); old || f.Length < smallManifest && t.files.wrote(f.Path) {
			small, legacy = append(small, f), legacy || old
		} else {
			rest = append(rest, f)
		}
	}
	if len(small) < mergeFrom && !legacy {
		return manifests, nil, nil
	}
	var merged []manifestEntry
	schema := avro.MustParse(manifestSchema)
	for _, f := range small {
		entries, err := readAvro[manifestEntry](ctx, t.files, f.Path, schema)
		if err != nil {
			return nil, nil, err
		}
		for _, e := range entries {
			// The sequence numbers decide which deletes apply to a file, so inherited ones must become explicit.
			e.Status, e.Sequence, e.FileSeq = statusExisting, cmp.Or(e.Sequence, &f.Sequence), cmp.Or(e.FileSeq, &f.Sequence)
			merged = append(merged, e)
		}
	}
	slices.SortStableFunc(merged, func(a, b manifestEntry) int { return cmp.Compare(*a.Sequence, *b.Sequence) })
	return rest, merged, nil
}
