package files

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/storage/objstore"
)

// expireAtMost bounds the snapshots that one commit expires, and those whose files await deletion.
const expireAtMost = 100

// expirable returns the snapshots that a commit may expire. manifests is the list of its new snapshot.
func (t *icebergTable) expirable(m *tableMetadata, manifests []manifest) []*snapshot {
	if t.keep == 0 || m.Properties["gc.enabled"] == "false" {
		return nil
	}
	// Iceberg's own settings can only lengthen the history. They count as 0 if they are absent.
	least, _ := strconv.Atoi(m.Properties["history.expire.min-snapshots-to-keep"])
	ageMs, _ := strconv.ParseInt(m.Properties["history.expire.max-snapshot-age-ms"], 10, 64)
	pinned := m.retainedByRefs(int64(least), ageMs)
	for _, f := range manifests {
		if t.isLegacy(m, f) { // only its snapshot identifies it
			pinned[f.Snapshot] = true
		}
	}
	own := slices.DeleteFunc(slices.Clone(m.Snapshots), func(s *snapshot) bool { return !t.committed(m, s) })
	old := own[:max(0, len(own)+1-max(t.keep, least))]
	old = slices.DeleteFunc(old, func(s *snapshot) bool {
		return pinned[s.ID] || ageMs > 0 && s.TimestampMs > time.Now().UnixMilli()-ageMs
	})
	return old[:min(len(old), expireAtMost)]
}

// stillExpirable removes the snapshots that a branch or tag has begun to retain while the commit was prepared. A REST catalog cannot assert that
// there is no new reference, and drops one whose snapshot expires. In a directory, any change of the table makes the commit fail.
func (t *icebergTable) stillExpirable(ctx context.Context, old []*snapshot, manifests []manifest) ([]*snapshot, error) {
	if t.rest == nil || len(old) == 0 {
		return old, nil
	}
	m, err := t.reload(ctx)
	if err != nil {
		return nil, err
	}
	now := t.expirable(m, manifests)
	return slices.DeleteFunc(old, func(s *snapshot) bool { return !slices.Contains(now, m.snapshot(s.ID)) }), nil
}

// defaultBranchAge is the default of history.expire.max-snapshot-age-ms. It applies to the branches of other writers.
const defaultBranchAge = 5 * 24 * time.Hour

// retainedByRefs returns the snapshots that tags and branches retain after the next commit to main, given the table's settings.
func (m *tableMetadata) retainedByRefs(tableLeast, tableAgeMs int64) map[int64]bool {
	retained, byID, now := map[int64]bool{}, map[int64]*snapshot{}, time.Now().UnixMilli()
	for _, s := range m.Snapshots {
		byID[s.ID] = s
	}
	for name, ref := range m.Refs {
		number := func(member string) (n int64) {
			_ = json.Unmarshal(ref[member], &n) // an absent one is 0
			return n
		}
		least, ageMs := cmp.Or(number("min-snapshots-to-keep"), tableLeast, 1), cmp.Or(number("max-snapshot-age-ms"), tableAgeMs)
		switch {
		case name == "main":
			least-- // for the new snapshot
		case string(ref["type"]) == `"tag"`:
			least, ageMs = 1, 0
		default:
			ageMs = cmp.Or(ageMs, defaultBranchAge.Milliseconds())
		}
		s := byID[number("snapshot-id")]
		for n := range int64(len(byID)) { // malformed metadata may have a cycle
			if s == nil || n >= least && (ageMs <= 0 || s.TimestampMs <= now-ageMs) {
				break
			}
			retained[s.ID], s = true, byID[s.Parent]
		}
	}
	return retained
}

// deleteExpired deletes the files that only expired snapshots need, provided that this sink wrote them.
func (t *icebergTable) deleteExpired(ctx context.Context) error {
	if len(t.expired) == 0 {
		return nil
	}
	m, err := t.load(ctx)
	if err != nil {
		return err
	}
	expired := slices.DeleteFunc(t.expired, func(s *snapshot) bool { return m.snapshot(s.ID) != nil })
	t.expired = nil
	var garbage []string
	dead := map[string]bool{} // manifests
	lists := map[string]int{} // the number of expired snapshots that have a manifest
	newest := int64(0)
	for _, s := range expired {
		newest = max(newest, s.Sequence)
		manifests, err := t.files.manifests(ctx, s)
		if err != nil && !errors.Is(err, objstore.ErrMissing) {
			return err
		}
		for _, f := range manifests {
			dead[f.Path] = true
			lists[f.Path]++
		}
		if t.files.contains(s.ManifestList) {
			garbage = append(garbage, s.ManifestList)
		}
	}
	live := map[string]bool{}
	for _, s := range m.Snapshots {
		// A sink's later snapshot can have a file of an expired one only by inheriting it from its parent.
		if len(dead) == 0 || s.Sequence > newest && s.Summary[summaryID] != "" && m.snapshot(s.Parent) != nil {
			continue
		}
		manifests, err := t.files.manifests(ctx, s)
		if err != nil {
			return err
		}
		for _, f := range manifests {
			delete(dead, f.Path)
			if lists[f.Path] < len(expired) { // two manifests of one snapshot have no file in common
				live[f.Path] = true
			}
		}
	}
	files, err := t.unreferencedFiles(ctx, dead, live)
	if err != nil {
		return err
	}
	maps.DeleteFunc(dead, func(url string, _ bool) bool { return !t.files.wrote(url) })
	return t.files.delete(ctx, slices.Concat(files, slices.Collect(maps.Keys(dead)), garbage))
}

// unreferencedFiles returns this sink's data files that are in dead manifests and in no live one.
func (t *icebergTable) unreferencedFiles(ctx context.Context, dead, live map[string]bool) ([]string, error) {
	files := map[string]bool{}
	for url := range dead {
		listed, err := t.files.liveFiles(ctx, url)
		if err != nil && !errors.Is(err, objstore.ErrMissing) {
			return nil, err
		}
		for _, file := range listed {
			if t.files.wrote(file) {
				files[file] = true
			}
		}
	}
	for url := range live {
		if len(files) == 0 {
			break
		}
		listed, err := t.files.liveFiles(ctx, url)
		if err != nil {
			return nil, err
		}
		for _, file := range listed {
			delete(files, file)
		}
	}
	return slices.Collect(maps.Keys(files)), nil
}

func (t *tableFiles) delete(ctx context.Context, urls []string) error {
	for _, url := range urls {
		name, err := t.resolve(url)
		if err == nil {
			err = t.store.Delete(ctx, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
