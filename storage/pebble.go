package storage

import (
	"cmp"
	"errors"
	"math"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/millrace/millrace/internal/network"
	"github.com/millrace/millrace/storage/pebblefile"
)

// rewriteAfter is how old a blob file is before what is in use of it may be written anew, for the rest to be freed. Much of it goes before, such as views' output
// deltas, and compactions notice by themselves.
const rewriteAfter = time.Minute

// pebbleOptions are what both stores have in common and what sets them apart. The caller releases the cache.
func (s *Store) pebbleOptions(o Options) (*pebble.Options, error) {
	logger := pebbleLog{s}
	s.disk.throttle.memTable = int64(o.MemTableBytes)
	po := &pebble.Options{
		FS:                 s.disk,
		Lock:               s.lock,
		Logger:             logger,
		FormatMajorVersion: pebblefile.Format,
		MemTableSize:       uint64(o.MemTableBytes),
		MaxOpenFiles:       min(2000, network.Reserve()/3),
		// Files that a compaction or range delete has made obsolete are removed at once: on a disk that is nearly full,
		// space counts for more than a smooth latency of deletions.
		TargetByteDeletionRate: 0,
		// What a range delete covers can be freed only after the delete itself was flushed. (In a log store the reclaimer
		// sees to that.)
		FlushDelayDeleteRange:      time.Minute,
		CompactionConcurrencyRange: func() (int, int) { return 1, 2 },
		L0CompactionThreshold:      4,
		L0CompactionFileThreshold:  500,
		// Never reached: pressure stops writers before, in a way that ends when the disk fails.
		L0StopWritesThreshold: 1 << 20,
		EventListener:         s.listener(logger),
	}
	scheduler := newCompactions()
	po.Experimental.CompactionScheduler = scheduler
	if s.kind == kindLog {
		logOptions(po, cmp.Or(o.rewriteAfter, rewriteAfter))
	} else {
		stateOptions(po, cmp.Or(o.rewriteAfter, rewriteAfter))
		po.Experimental.SpanPolicyFunc, po.DisableConsistencyCheck = s.damage.tableEnd, len(o.lostTables) > 0
		po.AddEventListener(pebble.EventListener{CompactionEnd: scheduler.noteEnd})
		s.tolerateDamage(po.EventListener, scheduler)
	}
	usual := po.Experimental.ValueSeparationPolicy()
	po.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy {
		policy := usual
		if s.purger.rewriteBlobs.Load() || s.damage.copyValues.Load() {
			policy.MaxBlobReferenceDepth, policy.TargetGarbageRatio = 0, 1
		}
		if bad := &s.disk.badBlobs; bad.any() || !bad.listed.Load() {
			policy.MaxBlobReferenceDepth, policy.TargetGarbageRatio = math.MaxInt32, 1
		}
		return policy
	}
	if o.Cache != nil {
		var err error
		po.Cache, err = o.Cache.use(o.MemTableBytes)
		return po, err
	}
	// See Cache.use. Twice as many as there may be: a table that was flushed stays while an iterator reads it, and a cache without any
	// room reads a filter and a block for each key that is looked up.
	po.Cache = pebble.NewCache(o.CacheBytes + 2*int64(po.MemTableStopWritesThreshold)*int64(o.MemTableBytes))
	return po, nil
}

// logOptions: large batches come in at the speed of the disk, with an fsync each, are read back soon (from the cache of
// the operating system) or never, and go by range deletes.
func logOptions(po *pebble.Options, rewriteAfter time.Duration) {
	po.MemTableStopWritesThreshold = logMemTables
	// The values are compressed by whoever made them, or not on purpose.
	po.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	// Have the disk begin to write while the rest of a batch is still being copied; the fsync then finds less to do.
	po.WALBytesPerSync = 512 << 10
	po.BytesPerSync = 1 << 20 // the fsync of an append waits for what a flush has given to the disk
	// A table counts with the values that it refers to, though it holds only their keys. Small tables mean small blob
	// files, with an fsync each, and endless compactions of a few keys: with Pebble's defaults (2 MiB, 64 MiB) the store
	// takes 40 % less and needs 50 % more CPU. On the other hand, a blob file that mixes fewer logs (they are in key order)
	// is free as a whole sooner.
	po.TargetFileSizes[0] = 16 << 20
	for i := 1; i < len(po.TargetFileSizes); i++ {
		po.TargetFileSizes[i] = 128 << 20
	}
	po.LBaseMaxBytes = 1 << 30
	keepMetadataInTables(po)
	po.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy {
		return pebble.ValueSeparationPolicy{
			Enabled:     true,
			MinimumSize: 1 << 10,
			// A batch is written once to the write-ahead log and once to a blob file, and never again. Compactions that
			// merge the keys of many blob files would rewrite them for the locality of scans, at the price of the disk's
			// bandwidth; but values here are large, and their order within a blob file is that of the log anyway.
			MaxBlobReferenceDepth: 1 << 20,
			// Logs are cut at their old end, so a blob file as a whole becomes garbage at about the same time and is
			// removed without rewriting. One that a slow or longer-lived stream keeps alive is rewritten when half of it is
			// garbage.
			RewriteMinimumAge:  rewriteAfter,
			TargetGarbageRatio: 0.5,
		}
	}
}

// keepMetadataInTables keeps the values that no other node can replace out of blob files. Pebble stores a value in the table if it cannot extract
// an attribute from it. A span policy would have the same effect, but would start two new tables for each partition.
func keepMetadataInTables(po *pebble.Options) {
	inTable := errors.New("metadata is stored in tables")
	po.Experimental.ShortAttributeExtractor = func(key []byte, _ int, _ []byte) (pebble.ShortAttribute, error) {
		if len(key) > 0 && key[0] <= prefixPlace && !isLogKey(key) && !isColumnFileKey(key) {
			return 0, inTable
		}
		return 0, nil
	}
	// The writer of a table's value blocks would fail on that error.
	po.Experimental.SpanPolicyFunc = func([]byte) (pebble.SpanPolicy, []byte, error) {
		return pebble.SpanPolicy{DisableValueSeparationBySuffix: true}, nil, nil
	}
}

// separateBytes is from how many bytes on a value of a state store lies in a blob file. Counts and sums stay with their keys, where one read finds both.
const separateBytes = 256

// stateOptions: small values, many reads by key (most of them of keys that aren't there), no write-ahead log.
func stateOptions(po *pebble.Options, rewriteAfter time.Duration) {
	po.DisableWAL = true
	// An ingestion that overlaps a memtable waits for its flush, and is durable when it returns. Pebble's alternative is designed around a WAL.
	po.Experimental.DisableIngestAsFlushable = func() bool { return true }
	// Pebble then starts a new manifest once the old one has more changes than tables. A purge has no other way to get one.
	po.MaxManifestFileSize = 1
	po.MemTableStopWritesThreshold = stateMemTables
	// What was flushed is soon written again with what lies below it, and only then compressed. Values in blob files stay there.
	flushed := *block.NoCompression
	flushed.ValueBlocks, flushed.MinReductionPercent = block.FastestCompression.ValueBlocks, block.FastestCompression.MinReductionPercent
	compression := pebble.DBCompressionFastest
	compression.Levels[0] = &flushed
	po.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return compression })
	po.BytesPerSync = 1 << 20
	for i := range po.Levels {
		po.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
		po.Levels[i].BlockSize = 8 << 10 // a row that is looked up has a block read for it
		po.Levels[i].IndexBlockSize = 64 << 10
	}
	// A flush makes a blob file for each table, which stays as it is for long: small ones would be too many to be kept open.
	po.TargetFileSizes[0] = max(4<<20, int64(po.MemTableSize)/2)
	for i := 1; i < len(po.TargetFileSizes); i++ {
		po.TargetFileSizes[i] = min(2*po.TargetFileSizes[i-1], 256<<20)
	}
	po.FlushSplitBytes = po.TargetFileSizes[0]
	// Each compaction of level 0 rewrites the base level, so that is no larger than the tables of a few flushes.
	po.LBaseMaxBytes = max(64<<20, 2*int64(po.MemTableSize))
	// Keys come in no order, so what is flushed lies over all that is there, and is merged with all of the base level each time.
	// A read looks into twice as many filters in exchange.
	po.L0CompactionThreshold = 8
	// Rows change in no order, so compactions would write each of them a dozen times over; they move keys and references alone.
	po.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy {
		return pebble.ValueSeparationPolicy{
			Enabled:     true,
			MinimumSize: separateBytes,
			// Neighbours' values come to lie in as many files. Beyond this a compaction puts them together again, so that who reads all rows finds those of a
			// block soon after each other, while the block is in the cache.
			MaxBlobReferenceDepth: 100,
			RewriteMinimumAge:     rewriteAfter,
			TargetGarbageRatio:    0.3,
		}
	}
}

func (s *Store) listener(logger pebble.Logger) *pebble.EventListener {
	events := pebble.MakeLoggingEventListener(logger)
	events.PossibleAPIMisuse = nil // it would log values; see keepMetadataInTables
	own := pebble.EventListener{
		// A flush or compaction failed: its data can't get to the disk, or what is on the disk can't be read.
		// Discard cancels a flush whose keys lie on both sides of its range. Pebble reports that too, and repeats the flush.
		BackgroundError: func(err error) {
			if !isBadBlob(err) && !errors.Is(err, pebble.ErrCancelledCompaction) {
				s.disk.freeze(err)
			}
		},
		BlobFileRewriteBegin: s.disk.beginBlobRewrite,
		BlobFileRewriteEnd:   s.disk.endBlobRewrite,
		DataCorruption:       func(i pebble.DataCorruptionInfo) { s.disk.freeze(i.Details) },
		ManifestCreated: func(i pebble.ManifestCreateInfo) {
			if i.Err == nil {
				s.purger.manifest.Store(uint64(i.FileNum))
			}
		},
		WriteStallBegin: func(pebble.WriteStallBeginInfo) { s.disk.throttle.stalled.Store(true) },
		WriteStallEnd:   func() { s.disk.throttle.stalled.Store(false) },
		FlushBegin:      func(pebble.FlushInfo) { s.disk.throttle.committed.Store(0) },
		FlushEnd:        func(pebble.FlushInfo) { s.pressure.notify() },
		CompactionEnd:   func(pebble.CompactionInfo) { s.pressure.notify() },
	}
	both := pebble.TeeEventListener(events, own)
	return &both
}
