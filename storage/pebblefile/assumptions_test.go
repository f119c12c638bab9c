package pebblefile

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The package comment states the assumption that each of these tests checks.

// eventTimeout bounds the wait for a background job of Pebble.
const eventTimeout = time.Minute

// signal records an event without blocking Pebble.
func signal(events chan struct{}) {
	select {
	case events <- struct{}{}:
	default:
	}
}

func await(t *testing.T, events chan struct{}, what string) {
	t.Helper()
	select {
	case <-events:
	case <-time.After(eventTimeout):
		t.Fatalf("Pebble has not reported %s", what)
	}
}

// exercised returns an open store that has flushed, compacted, and rewritten a blob file. opened lists only the reads since it was opened.
func exercised(t *testing.T) *store {
	rewritten := make(chan struct{}, 1)
	s := newStore(t)
	s.flush(0, 40, separatedBytes)
	s.close()
	s.check(s.open(func(o *pebble.Options) {
		o.DisableAutomaticCompactions = false
		o.EventListener.BlobFileRewriteEnd = func(pebble.BlobFileRewriteInfo) { signal(rewritten) }
	}))
	s.mu.Lock()
	s.opened = nil
	s.mu.Unlock()
	s.flush(8, 40, 10)
	s.check(s.db.Compact(t.Context(), key(0), key(40), false))
	await(t, rewritten, "the rewrite of a blob file")
	s.wantCount(40)
	return s
}

func TestNames(t *testing.T) {
	s := exercised(t)
	s.close()
	isMarker := func(name string) bool {
		return slices.ContainsFunc(Markers(""), func(m Marker) bool { return strings.HasPrefix(name, m.Prefix) })
	}
	for i, kind := range []func(string) bool{IsWAL, IsTable, IsBlob, IsManifest, IsOptions, isMarker, func(name string) bool { return name == Lock }} {
		if len(s.names(kind)) == 0 {
			t.Errorf("the store has no file of kind %d", i)
		}
	}
	for _, name := range s.names(func(string) bool { return true }) {
		s.created[name] = "" // includes the targets of renames
	}
	owners := map[uint64]string{}
	for name := range s.created {
		switch data := slices.Contains(DataNames(Digits(name)), name); {
		case data && IsBookkeeping(name):
			t.Errorf("%s would not be encrypted", name)
		case data || IsTemp(name):
			if other, taken := owners[Number(name)]; taken || Number(name) == 0 {
				t.Errorf("the sidecar of %s would collide with that of %q", name, other)
			}
			owners[Number(name)] = name
		case !IsOptions(name) && !isMarker(name) && name != Lock:
			t.Errorf("%s is an unknown kind of file", name)
		}
	}
}

func TestTemporaryFilesAreDeleted(t *testing.T) {
	s := newStore(t)
	s.flush(0, 1, 10)
	s.close()
	names := []string{ScratchName, TempName(UnusedNumber), TempName(Digits(s.newest(IsTable)))}
	for _, name := range names {
		s.write(name, []byte("sidecar"))
	}
	s.check(s.open())
	s.close()
	if left := s.names(func(name string) bool { return slices.Contains(names, name) }); len(left) > 0 {
		t.Errorf("Pebble has kept %v", left)
	}
}

func TestMarkers(t *testing.T) {
	s := newStore(t)
	s.flush(0, 5, 10)
	s.close()
	before, err := pebble.Peek("", s)
	s.check(err)
	for _, m := range Markers(s.newest(IsManifest)) {
		old := s.newest(func(name string) bool { return strings.HasPrefix(name, m.Prefix) })
		if len(s.read(old)) > 0 {
			t.Errorf("%s is not empty", old)
		}
		s.check(s.Remove(old))
		s.write(m.Name, nil)
	}
	after, err := pebble.Peek("", s)
	if s.check(err); !after.Exists || after.ManifestFilename != before.ManifestFilename || after.FormatMajorVersion != Format {
		t.Fatalf("the new markers describe %v instead of %v", after, before)
	}
	s.check(s.open())
	s.wantCount(5)
}

func TestCategories(t *testing.T) {
	s := exercised(t)
	s.close()
	var got []string
	for name, category := range s.created {
		if IsImmutable(name) {
			got = append(got, string(category)+" "+strings.TrimPrefix(name, Digits(name)))
		}
	}
	want := []string{
		string(FlushCategory) + " .sst", string(FlushCategory) + " .blob", string(CompactionCategory) + " .sst", string(BlobRewriteCategory) + " .blob",
	}
	slices.Sort(got)
	slices.Sort(want)
	if got = slices.Compact(got); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFileAccess(t *testing.T) {
	s := exercised(t)
	s.close()
	if !slices.ContainsFunc(s.opened, IsTable) || slices.ContainsFunc(s.opened, func(name string) bool { return IsWriteOnly(name) || !IsImmutable(name) }) {
		t.Errorf("the open store has read %v", s.opened)
	}
	if s.maxOpenWALs != 1 {
		t.Errorf("%d WALs were open at once", s.maxOpenWALs)
	}
}

func TestOptionsAreNotNeeded(t *testing.T) {
	s := newStore(t)
	s.flush(0, 5, 10)
	s.close()
	s.write(s.newest(IsOptions), nil)
	s.check(s.open())
	s.wantCount(5)
}

// wantWAL checks that a WAL has exactly these batches, and no damage.
func (s *store) wantWAL(name string, closed bool, want [][]byte) {
	s.t.Helper()
	got, err := ReadWAL(vfs.NewMemFile(s.read(name)), name, 0, closed)
	if s.check(err); !slices.EqualFunc(got.Records, want, bytes.Equal) || len(got.Holes)+len(got.Corrected) > 0 {
		s.t.Fatalf("%s has %d records instead of %d, holes at %v, and corrections at %v", name, len(got.Records), len(want), got.Holes, got.Corrected)
	}
}

func TestWALFormat(t *testing.T) {
	for _, header := range []int{shortHeader, longHeader} {
		// One batch leaves some bytes free at the end of a block, from none to more than a header.
		for spare := range longHeader + 2 {
			s := newStore(t)
			if header == longHeader { // only a store's first WAL has short headers
				s.flush(0, 1, 10)
			}
			const sample = 20_000
			name, batches := s.newest(IsWAL), s.commit(0, 1, sample)
			used, overhead := len(s.read(name)), len(batches[0])-sample
			batches = append(batches, s.commit(1, 2, 3*walBlock-used-3*header-overhead-spare)...)
			if size := len(s.read(name)); size != 3*walBlock-spare && (spare >= header || size != 3*walBlock) {
				t.Fatalf("with headers of %d bytes and %d spare bytes, the WAL has %d bytes", header, spare, size)
			}
			batches = append(batches, s.commit(2, 4, 10)...)
			s.wantWAL(name, false, batches)
			s.close()
			s.wantWAL(name, true, batches)
			if i := slices.IndexFunc(batches, func(b []byte) bool { return !hasDigest(b) }); i >= 0 {
				t.Errorf("batch %d has lost its digest", i)
			}
		}
	}
}

func TestWALRecordsSyncs(t *testing.T) {
	s := newStore(t)
	s.flush(0, 1, 10) // the first WAL does not record syncs
	s.commit(0, 80, 1000)
	name := s.newest(IsWAL)
	content := s.read(name)
	w := walScan{number: uint32(Number(name))}
	s.check(w.scan(vfs.NewMemFile(content)))
	// The last batches prove only that earlier ones were synced.
	if size := int64(len(content)); w.durable > size-1000 || w.durable < size-5000 {
		t.Errorf("%d of %d bytes are known to be durable", w.durable, size)
	}
}

func TestReusedWAL(t *testing.T) {
	s := newStore(t)
	for range 3 {
		s.flush(0, 50, 1000)
	}
	batches, name := s.commit(0, 2, 1000), s.newest(IsWAL)
	if len(s.read(name)) < 50*1000 || s.reusedWALs == 0 {
		t.Fatalf("%s is not a reused file", name)
	}
	s.wantWAL(name, false, batches)
	s.close()
	s.wantWAL(name, true, batches)
}

func TestEncodedWALIsReplayed(t *testing.T) {
	s := newStore(t)
	s.flush(0, 1, 10)
	batches, name := s.commit(1, 6, walBlock), s.newest(IsWAL)
	s.close()
	f, err := EncodeWAL(slices.Delete(batches, 1, 2)) // a salvage omits the records of a hole
	s.check(err)
	var content bytes.Buffer
	_, err = content.ReadFrom(f)
	s.check(err)
	s.write(name, content.Bytes())
	s.check(s.open())
	s.wantCount(5)
}

func TestManifestFormat(t *testing.T) {
	s := newStore(t)
	s.flush(0, 5, separatedBytes)
	s.close()
	content := s.read(s.newest(IsManifest))
	size := int64(len(content))
	s.check(VerifyManifest(bytes.NewReader(content), size))
	if VerifyManifest(bytes.NewReader(content[:size-1]), size) == nil {
		t.Error("a truncated manifest was accepted")
	}
	for i := range content {
		content[i] ^= 1
		if VerifyManifest(bytes.NewReader(content), size) == nil {
			t.Errorf("damage at offset %d was not detected", i)
		}
		content[i] ^= 1
	}
}

func TestBlobReads(t *testing.T) {
	s := exercised(t)
	s.close()
	footers := 0
	for _, r := range s.blobReads {
		if r.offset == r.size-BlobFooterBytes {
			footers++
		}
		if !IsIntactBlobRead(r.data, r.offset, r.size) {
			t.Errorf("the read of %d bytes at offset %d of %d does not match its checksum", len(r.data), r.offset, r.size)
		}
		if r.data[len(r.data)/2] ^= 1; IsIntactBlobRead(r.data, r.offset, r.size) {
			t.Errorf("damage in the read of %d bytes at offset %d of %d was not detected", len(r.data), r.offset, r.size)
		}
	}
	if footers == 0 || footers == len(s.blobReads) {
		t.Errorf("%d of %d reads were footers", footers, len(s.blobReads))
	}
}

func TestVerifyBlocks(t *testing.T) {
	s := newStore(t)
	s.commit(0, 20, separatedBytes)
	s.flush(20, 200, 100)
	s.close()
	for _, name := range []string{s.newest(IsTable), s.newest(IsBlob)} {
		s.check(VerifyBlocks(s.MemFS, name))
		const footer = 64 // has padding in a table
		for at := range len(s.read(name)) - footer {
			if at%97 != 0 {
				continue
			}
			if s.flip(name, at); VerifyBlocks(s.MemFS, name) == nil {
				t.Errorf("damage at offset %d of %s was not detected", at, name)
			}
			s.flip(name, at)
		}
	}
}

func TestKeysAroundDamage(t *testing.T) {
	s := newStore(t)
	s.commit(0, 5, separatedBytes)
	s.flush(5, 400, 100)
	s.close()
	s.check(s.Remove(s.newest(IsBlob)))
	name := s.newest(IsTable)
	if _, _, damaged := KeysAroundDamage(s, name, key(0), key(400)); damaged {
		t.Error("an intact table is reported as damaged")
	}
	s.flip(name, bytes.Index(s.read(name), value(200, 100)))
	before, after, damaged := KeysAroundDamage(s, name, key(0), key(400))
	if !damaged || !TableOpens(s, name) || !slices.IsSortedFunc([][]byte{key(150), before, key(199), key(201), after, key(250)}, bytes.Compare) {
		t.Errorf("the damage of key 200 is reported as %t, between %q and %q", damaged, before, after)
	}
}

func TestEmptyTableIsAccepted(t *testing.T) {
	s := newStore(t)
	s.flush(0, 5, 10)
	s.flush(3, 20, 10)
	s.close()
	s.check(WriteEmptyTable(s, s.newest(IsTable)))
	s.check(s.open(func(o *pebble.Options) { o.DisableConsistencyCheck, o.DisableTableStats = true, true }))
	s.wantCount(5)
}

func TestOpenErrors(t *testing.T) {
	s := newStore(t)
	for i := range 3 {
		s.flush(i, i+1, 10)
	}
	s.close()
	tables := s.names(IsTable)
	want := func(wrongSize bool, names ...string) {
		t.Helper()
		err := s.open()
		if err == nil {
			t.Fatal("the store has opened")
		}
		if got := InconsistentTables(err); !slices.Equal(slices.Sorted(slices.Values(got)), names) || IsWrongSize(err) != wrongSize {
			t.Errorf("found %v instead of %v, and IsWrongSize is %t, in: %v", got, names, IsWrongSize(err), err)
		}
	}
	s.check(s.Remove(tables[0]))
	want(false, tables[0])
	s.write(tables[2], s.read(tables[2])[1:])
	want(true, tables[0], tables[2])
}

func TestReadErrors(t *testing.T) {
	for name, c := range map[string]struct {
		kind   func(string) bool
		offset func(size int) int
	}{
		"block of a table":     {IsTable, func(int) int { return 10 }},
		"footer of a table":    {IsTable, func(size int) int { return size - 1 }},
		"block of a blob file": {IsBlob, func(int) int { return 100 }},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t)
			s.flush(0, 20, separatedBytes)
			s.close()
			file := s.newest(c.kind)
			s.flip(file, c.offset(len(s.read(file))))
			s.check(s.open(func(o *pebble.Options) { o.DisableTableStats = true }))
			_, err := s.count()
			if !pebble.IsCorruptionError(err) {
				t.Fatalf("expected a corruption error, got %v", err)
			}
			if m := regexp.MustCompile(FileInError).FindStringSubmatch(err.Error()); m == nil || strings.Join(m[1:], "") != Digits(file) {
				t.Errorf("found %q instead of %s in: %v", m, file, err)
			}
		})
	}
}

func TestTombstoneCompaction(t *testing.T) {
	compacted := make(chan struct{}, 1)
	s := newStore(t, func(o *pebble.Options) {
		o.DisableAutomaticCompactions, o.L0CompactionThreshold, o.L0StopWritesThreshold = false, 1000, 1000
		o.EventListener.CompactionEnd = func(c pebble.CompactionInfo) {
			if IsForTombstones(c) {
				signal(compacted)
			}
		}
	})
	s.flush(0, 2000, 1) // Pebble skips such a compaction if the level below is much larger
	s.check(s.db.Compact(t.Context(), key(0), key(2000), false))
	if len(compacted) > 0 {
		t.Error("a manual compaction is attributed to tombstones")
	}
	for i := range 500 {
		s.check(s.db.Delete(key(i), pebble.NoSync))
	}
	s.check(s.db.Flush())
	await(t, compacted, "a compaction for tombstones")
}
