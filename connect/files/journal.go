package files

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/objstore"
)

// journalFolder is stored beside a sink's files. Spark, Hive and others ignore names that start with an underscore.
const journalFolder = "_millrace"

// entry is the state of a sink.
type entry struct {
	Epoch int64  `json:"epoch"` // of the writer
	Tick  uint64 `json:"tick"`  // all changes up to this tick are in files
	// Round counts how often the user has restarted the sink from the beginning. It keeps new file names apart from old ones.
	Round int `json:"round,omitempty"`
	// Writing is the tick of files that may be partly written, or 0. The next writer adds the missing ones. If they are Whole, it deletes
	// them instead, because its snapshot has another tick.
	Writing uint64 `json:"writing,omitempty"`
	Whole   bool   `json:"whole,omitempty"`
	// Name and Tag are the parts of those files' names. Earlier releases recorded neither, and used no tag.
	Name string `json:"name,omitempty"`
	Tag  string `json:"tag,omitempty"`
	// Anchored is set once the journal has its anchor. First is the first file that the sink wrote, relative to its directory.
	Anchored bool   `json:"anchored,omitempty"`
	First    string `json:"first,omitempty"`
}

// journal is a sink's log, with one numbered file for each entry. Only one writer can create the next number, which fences all others. The last two entries
// are kept.
//
// A recursive deletion first lists the files, so it misses the entries that a busy sink writes meanwhile. It cannot miss the anchor, a file that is written
// once. The journal counts as deleted if the anchor or the predecessor of the last entry is missing.
type journal struct {
	store  Store
	folder string
	number uint64
	last   entry
	// anchorFound reports whether the last listing had the anchor.
	anchorFound bool
}

var (
	errFenced  = fault.New(fault.Unavailable, "another node has taken over this sink")
	errDeleted = fault.New(fault.Unavailable, "the sink's directory or table was deleted, so all rows are written again")
)

func (j *journal) name(number uint64) string {
	return path.Join(j.folder, fmt.Sprintf("%020d.json", number))
}

func (j *journal) anchor() string { return path.Join(j.folder, "anchor") }

func (j *journal) lostAnchor() bool { return j.last.Anchored && !j.anchorFound }

// load reads the last entry. It returns false if there is no journal, or only the remains of a deleted one.
func (j *journal) load(ctx context.Context) (intact bool, err error) {
	numbers, err := j.numbers(ctx)
	if err != nil || len(numbers) == 0 {
		return false, err
	}
	err = j.readLast(ctx, numbers)
	return !j.lostAnchor() && (j.number == 1 || slices.Contains(numbers, j.number-1)), err
}

// remove deletes the journal.
func (j *journal) remove(ctx context.Context) error {
	numbers, err := j.numbers(ctx)
	j.number, j.last = 0, entry{}
	return errors.Join(err, j.delete(ctx, numbers), j.store.Delete(ctx, j.anchor()))
}

func (j *journal) readLast(ctx context.Context, numbers []uint64) error {
	j.number = numbers[len(numbers)-1]
	for _, number := range slices.Backward(numbers) {
		text, err := readAll(ctx, j.store, j.name(number))
		if errors.Is(err, objstore.ErrMissing) { // another writer is advancing the journal, or it is being deleted
			return errFenced
		}
		// In HDFS a crash can truncate the last entries. They never took effect.
		if err != nil || json.Unmarshal(text, &j.last) == nil {
			return err
		}
		j.last = entry{}
	}
	if numbers[0] > 1 {
		return fault.New(fault.Corrupted, "the sink's journal in %s is damaged; to write all rows again, delete it together with the sink's files", j.store.URL(j.folder))
	}
	return nil
}

// numbers lists the entries in ascending order.
func (j *journal) numbers(ctx context.Context) ([]uint64, error) {
	var numbers []uint64
	j.anchorFound = false
	err := j.store.List(ctx, j.folder, func(e objstore.Entry) error {
		j.anchorFound = j.anchorFound || e.Name == j.anchor()
		if n, err := strconv.ParseUint(strings.TrimSuffix(path.Base(e.Name), ".json"), 10, 64); err == nil && e.Name == j.name(n) {
			numbers = append(numbers, n)
		}
		return nil
	})
	return numbers, err
}

func (j *journal) delete(ctx context.Context, numbers []uint64) error {
	for _, n := range numbers {
		if err := j.store.Delete(ctx, j.name(n)); err != nil {
			return err
		}
	}
	return nil
}

// append writes the next entry. It returns errFenced or errDeleted if this writer must stop.
func (j *journal) append(ctx context.Context, e entry) error {
	if !j.last.Anchored {
		if err := j.store.Put(ctx, j.anchor(), []byte("1")); err != nil {
			return err
		}
	}
	e.Anchored, e.First = true, cmp.Or(j.last.First, e.First)
	text, err := json.Marshal(e)
	if err != nil {
		return err
	}
	next := j.number + 1
	if err = createOnce(ctx, j.store, j.name(next), text); errors.Is(err, objstore.ErrExists) {
		return errFenced
	} else if err != nil {
		return err
	}
	numbers, err := j.numbers(ctx)
	switch {
	case err != nil:
		return err
	case len(numbers) > 0 && numbers[len(numbers)-1] > next: // a stalled writer can create a number that was already cleaned up
		return errFenced
	case !j.anchorFound || j.number > 0 && !slices.Contains(numbers, j.number):
		return errDeleted
	}
	j.number, j.last = next, e
	return j.delete(ctx, slices.DeleteFunc(numbers, func(n uint64) bool { return n >= next-1 }))
}

// probe returns errDeleted if this writer's last entry is gone.
func (j *journal) probe(ctx context.Context) error {
	numbers, err := j.numbers(ctx)
	switch {
	case err != nil || slices.Contains(numbers, j.number) && !j.lostAnchor():
		return err
	case len(numbers) > 0 && numbers[len(numbers)-1] > j.number:
		return errFenced
	}
	return errDeleted
}
