package files

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"
)

// Every commit adds a manifest, and every snapshot lists all manifests. Merging small ones keeps that list short.
const (
	mergeFrom       = 50   // small manifests of one kind
	mergeAtMost     = 500  // manifests in one commit
	manifestEntries = 1000 // in a manifest that the sink writes; one with less than half as many is small
)

// buildSnapshot writes the manifests of a snapshot.
func (t *icebergTable) buildSnapshot(ctx context.Context, m *tableMetadata, ch *fileChanges, tick uint64) (s *snapshot, manifests []manifest, err error) {
	s = &snapshot{
		ID: 1 + rand.Int64N(math.MaxInt64), Sequence: m.LastSequence + 1, SchemaID: m.SchemaID, Summary: t.summary(ch, tick),
		TimestampMs: max(time.Now().UnixMilli(), m.LastUpdatedMs), // readers reject times that go backwards
	}
	if parent := m.current(); parent != nil {
		if s.Parent = parent.ID; ch.whole {
			s.Summary["operation"] = "overwrite"
		} else if manifests, err = t.files.manifests(ctx, parent); err != nil {
			return nil, nil, err
		}
	}
	b := &manifestBuilder{files: t.files, metadata: m, snapshot: s}
	rewritten := t.mergeable(m, manifests)
	for _, f := range ch.removed {
		rewritten[f.manifest] = true
	}
	for _, f := range manifests {
		switch {
		case f.files() == 0 && f.DeletedFiles > 0: // it only records what an earlier snapshot removed
		case !rewritten[f.Path]:
			b.list = append(b.list, f)
		default:
			if err := b.copy(ctx, f, ch.removed); err != nil {
				return nil, nil, err
			}
		}
	}
	for _, f := range ch.added {
		if err := b.add(ctx, manifestEntry{Status: statusAdded, SnapshotID: &s.ID, File: f.dataFile}, f.typ); err != nil {
			return nil, nil, err
		}
	}
	for _, p := range b.pending {
		if err := b.flush(ctx, p); err != nil {
			return nil, nil, err
		}
	}
	addTotals(s.Summary, b.list)
	return s, b.list, t.files.writeManifestList(ctx, s, b.list)
}

// manifestBuilder distributes entries over manifests, each of which has one partition type and either data files or delete files.
type manifestBuilder struct {
	files    *tableFiles
	metadata *tableMetadata
	snapshot *snapshot
	pending  []*pendingManifest
	list     []manifest
}

type pendingManifest struct {
	typ     *partitionType
	data    bool
	entries []manifestEntry
}

// copy adds the entries of an existing manifest.
func (b *manifestBuilder) copy(ctx context.Context, f manifest, removed map[string]*liveFile) error {
	return b.files.eachEntry(ctx, f, func(e manifestEntry, typ *partitionType) error {
		if e.Status = statusExisting; removed[e.File.Path] != nil {
			e.Status, e.SnapshotID = statusDeleted, &b.snapshot.ID
		}
		return b.add(ctx, e, typ)
	})
}

func (b *manifestBuilder) add(ctx context.Context, e manifestEntry, typ *partitionType) error {
	data := e.File.Content == contentRows
	i := slices.IndexFunc(b.pending, func(p *pendingManifest) bool {
		return p.data == data && p.typ.spec == typ.spec && p.typ.schema == typ.schema
	})
	if i < 0 {
		i, b.pending = len(b.pending), append(b.pending, &pendingManifest{typ: typ, data: data})
	}
	p := b.pending[i]
	if p.entries = append(p.entries, e); len(p.entries) < manifestEntries {
		return nil
	}
	return b.flush(ctx, p)
}

func (b *manifestBuilder) flush(ctx context.Context, p *pendingManifest) error {
	if len(p.entries) == 0 {
		return nil
	}
	written, err := b.files.writeManifest(ctx, b.metadata, b.snapshot, p.typ, p.entries)
	b.list, p.entries = append(b.list, written), nil
	return err
}

// addTotals adds the totals that query planners use. The specification makes them optional, but Spark's register_table fails without them.
func addTotals(summary map[string]string, manifests []manifest) {
	var rows, dataFiles, deleteFiles int64
	for _, f := range manifests {
		if files := int64(f.files()); f.Content == contentRows {
			rows, dataFiles = rows+f.AddedRows+f.ExistingRows, dataFiles+files
		} else {
			deleteFiles += files
		}
	}
	for name, total := range map[string]int64{"total-records": rows, "total-data-files": dataFiles, "total-delete-files": deleteFiles} {
		summary[name] = strconv.FormatInt(total, 10)
	}
}

func (t *icebergTable) summary(ch *fileChanges, tick uint64) map[string]string {
	counts := map[string]int64{"added-data-files": 0, "added-records": 0}
	count := func(files, rows string, records int64) {
		counts[files]++
		counts[rows] += records
	}
	for _, f := range ch.added {
		if f.Content == contentRows {
			count("added-data-files", "added-records", f.Records)
		} else {
			count("added-delete-files", "added-position-deletes", f.Records)
		}
	}
	for _, f := range ch.removed {
		switch f.content {
		case contentRows:
			count("deleted-data-files", "deleted-records", f.records)
		case contentPositionDeletes:
			count("removed-delete-files", "removed-position-deletes", f.records)
		default:
			count("removed-delete-files", "removed-equality-deletes", f.records)
		}
	}
	summary := map[string]string{
		"operation": "append", summarySink: t.name, summaryID: t.id, summaryTick: strconv.FormatUint(tick, 10),
		"millrace.time": time.UnixMicro(int64(tick)).UTC().Format(time.RFC3339Nano),
	}
	if ch.maintenance {
		summary["operation"] = "replace"
	} else if len(ch.removed) > 0 || counts["added-delete-files"] > 0 {
		summary["operation"] = "overwrite"
	}
	for name, n := range counts {
		summary[name] = strconv.FormatInt(n, 10)
	}
	return summary
}

// mergeable returns the URLs of this sink's small manifests, if there are enough of them.
func (t *icebergTable) mergeable(m *tableMetadata, manifests []manifest) map[string]bool {
	out, small := map[string]bool{}, map[int32][]string{}
	for _, f := range manifests {
		if t.isLegacy(m, f) && len(out) < mergeAtMost {
			out[f.Path] = true
		} else if f.files() < manifestEntries/2 && t.files.wrote(f.Path) {
			small[f.Content] = append(small[f.Content], f.Path)
		}
	}
	for _, urls := range small {
		if len(urls) >= mergeFrom {
			for _, url := range urls[:min(len(urls), mergeAtMost)] {
				out[url] = true
			}
		}
	}
	return out
}
