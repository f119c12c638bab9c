package files

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/parquet-go/parquet-go"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/objstore"
)

const (
	// compactFrom is the number of a partition's small files of similar size that are merged.
	compactFrom = 8
	// A file is rewritten once a third of its rows, and at least purgeFrom rows, are deleted.
	purgeFrom = 1000
	// A round ends after compactAtMost files or compactSizes times the target size, so that it delays the next commit only briefly.
	compactAtMost = 500
	compactSizes  = 2
)

// maintain commits one round of maintenance, unless the table has needed none since its last commit.
func (t *icebergTable) maintain(ctx context.Context) error {
	if t.maintained || len(t.key) == 0 && !t.compacts {
		return nil
	}
	m, err := t.reload(ctx)
	if err != nil {
		return err
	}
	c, err := t.contents(ctx, m)
	switch {
	case len(t.key) == 0 && (errors.Is(err, errTooManyFiles) || unreadable(err)):
		t.log.Warn("the table is not compacted until the sink restarts", "error", err) // appending does not need the other files
		t.compacts = false
		return nil
	case errors.Is(err, objstore.ErrMissing):
		return t.damaged(err)
	case err != nil:
		return err
	}
	if err := t.cache.retain(ctx, c.byPath); err != nil {
		return err
	}
	maps.DeleteFunc(t.skipped, func(url string, _ bool) bool { return c.byPath[url] == nil })
	if slices.ContainsFunc(c.equalities, func(f *liveFile) bool { return f.byKey }) {
		return t.commit(ctx, t.tick, fileChanges{maintenance: true}, func(c *contents, ch *fileChanges) error { return t.convertEqualityDeletes(ctx, c, ch) })
	}
	// A rewritten file is newer than another writer's equality deletes, so their rows would reappear.
	if t.compacts && len(c.equalities) == 0 {
		if groups := t.planCompaction(c); len(groups) > 0 {
			return t.compact(ctx, c, groups)
		}
	}
	t.maintained = true
	return nil
}

// unreadable reports whether an error is about a file's format, storage class or permissions.
func unreadable(err error) bool {
	return err != nil && slices.Contains([]fault.Kind{fault.Unsupported, fault.Corrupted, fault.Invalid}, fault.KindOf(err))
}

// planCompaction returns groups of data files to rewrite. Each group belongs to one partition.
func (t *icebergTable) planCompaction(c *contents) (groups [][]*liveFile) {
	small := map[string][]*liveFile{}
	for _, f := range c.data {
		deleted := int64(0)
		for _, d := range c.deletes[f.path] {
			if len(d.targets) == 1 {
				deleted += d.records
			}
		}
		switch {
		case t.skipped[f.path] || !t.files.wrote(f.path) && (len(t.key) == 0 || t.isShared):
		case deleted >= max(purgeFrom, f.records/3):
			groups = append(groups, []*liveFile{f})
		case f.size < t.fileSize/4:
			key := string(f.tuple.appendKey(fmt.Append(nil, f.tuple.typ.spec, "/")))
			small[key] = append(small[key], f)
		}
	}
	for _, files := range small { // the random order keeps busy partitions from starving the others
		if group := similarFiles(files, t.fileSize); len(group) > 0 {
			groups = append(groups, group)
		}
	}
	count, size := 0, int64(0)
	for i, group := range groups {
		for _, f := range group {
			count, size = count+1, size+f.size
		}
		if count >= compactAtMost || size/compactSizes >= t.fileSize {
			return groups[:i+1]
		}
	}
	return groups
}

// similarFiles selects small files of which none is more than a third of the total. Each rewrite of a row thus triples the size of its file.
func similarFiles(files []*liveFile, target int64) (group []*liveFile) {
	slices.SortStableFunc(files, func(a, b *liveFile) int { return cmp.Compare(a.size, b.size) })
	total := int64(0)
	for i, f := range files[:min(len(files), compactAtMost)] {
		if total += f.size; total > target && len(group) > 0 {
			break
		}
		if i+1 >= compactFrom && 3*f.size <= total {
			group = files[:i+1]
		}
	}
	slices.SortStableFunc(group, func(a, b *liveFile) int { return cmp.Compare(a.sequence, b.sequence) })
	return group
}

var errInputsChanged = errors.New("another writer changed the compacted files")

// compact rewrites groups of files without their deleted rows.
func (t *icebergTable) compact(ctx context.Context, base *contents, groups [][]*liveFile) error {
	ch := fileChanges{maintenance: true}
	var inputs []*liveFile
	for _, group := range groups {
		read, written, err := t.rewrite(ctx, base, group)
		if err != nil {
			return err
		}
		inputs, ch.added = append(inputs, read...), append(ch.added, written...)
	}
	if len(inputs) == 0 {
		return nil
	}
	err := t.commit(ctx, t.tick, ch, func(c *contents, ch *fileChanges) error {
		for _, f := range inputs {
			sameDeletes := slices.EqualFunc(c.deletes[f.path], base.deletes[f.path], func(a, b *liveFile) bool { return a.path == b.path })
			if c.byPath[f.path] == nil || !sameDeletes || len(c.equalities) > 0 {
				return errInputsChanged
			}
			ch.remove(c.byPath[f.path])
		}
		ch.removeDangling(c)
		return nil
	})
	if errors.Is(err, errInputsChanged) { // the next round plans again
		return nil
	}
	return err
}

// rewrite copies the remaining rows of a group. It skips a file that it cannot open or whose columns it would not preserve.
func (t *icebergTable) rewrite(ctx context.Context, c *contents, group []*liveFile) (read []*liveFile, written []addedFile, err error) {
	w := &tableWriter{table: t, content: contentRows, shapes: t.shapes, tuple: group[0].tuple, tick: t.tick}
	defer w.close()
	for _, f := range group {
		deleted, copied, mapping := newBitmap(f.records), false, &leafMapping{shapes: t.shapes}
		if err = t.markDeleted(ctx, deleted, f, c.deletes[f.path]...); err == nil {
			err = t.download(ctx, f, func(data io.ReaderAt) error {
				return readRows(ctx, f, data, mapping.choose, func(position int64, row parquet.Row) error {
					if deleted.has(position) {
						return nil
					}
					copied = true
					return w.write(ctx, mapping.convert(row))
				})
			})
		}
		switch {
		case err == nil:
			read = append(read, f)
		case copied || !unreadable(err):
			return nil, nil, err
		default:
			t.log.Warn("a file of the table is not compacted", "error", err)
			t.skipped[f.path] = true
		}
	}
	err = w.flush(ctx)
	return read, w.files, err
}

// leafMapping converts the rows of a file, whose schema may be older, to the sink's columns.
type leafMapping struct {
	shapes  []*shape
	sources []int  // for each of the sink's leaves, the number of the file's leaf, or -1 if the column was added later
	widen   []bool // from INT32 to INT64
	row     parquet.Row
}

func (m *leafMapping) choose(leaves []*parquet.Column) (numbers []int, err error) {
	for _, column := range m.shapes {
		own, before := leavesOf([]*shape{column}), len(numbers)
		for _, s := range own {
			i := slices.IndexFunc(leaves, func(c *parquet.Column) bool {
				return c.ID() == s.id && s.holds(c) && c.MaxDefinitionLevel() == s.defined && c.MaxRepetitionLevel() == s.repeated
			})
			m.sources, m.widen = append(m.sources, i), append(m.widen, i >= 0 && leaves[i].Type().Kind() != s.node().Type().Kind())
			if i >= 0 {
				numbers = append(numbers, i)
			}
		}
		if found := len(numbers) - before; found > 0 && found < len(own) {
			return nil, fmt.Errorf("its column %q has other fields than the sink's", column.field.Name)
		}
	}
	if len(numbers) < len(leaves) {
		return nil, errors.New("it has columns that the sink does not write, or that have another type")
	}
	return numbers, nil
}

func (m *leafMapping) convert(row parquet.Row) parquet.Row {
	m.row = m.row[:0]
	for leaf, source := range m.sources {
		if source < 0 {
			m.row = append(m.row, parquet.NullValue().Level(0, 0, leaf))
		}
		for ; len(row) > 0 && row[0].Column() == source; row = row[1:] {
			v := row[0]
			if m.widen[leaf] && !v.IsNull() {
				v = parquet.Int64Value(integerOf(v))
			}
			m.row = append(m.row, v.Level(row[0].RepetitionLevel(), row[0].DefinitionLevel(), leaf))
		}
	}
	return m.row
}
