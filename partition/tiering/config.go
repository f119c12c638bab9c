package tiering

import (
	"context"
	"io"
	"math"
	"strconv"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// SegmentStore is the part of objstore.Store that tiered storage needs, with that package's errors.
type SegmentStore interface {
	Put(ctx context.Context, name string, content []byte) error
	Create(ctx context.Context, name string, content []byte) error
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	ReadAt(ctx context.Context, name string, dst []byte, position int64) error
	URL(name string) string
}

// Config is the settings of tiered storage. It takes effect when the cluster's state names an archive.
type Config struct {
	// Store is the archive that the cluster's state names. Nil: nothing is uploaded, and archived records cannot be read.
	Store SegmentStore
	// SegmentBytes is the size at which a segment is cut, before compression. Each upload has one segment in memory.
	SegmentBytes int
	// MinSegmentBytes is the least backlog that is uploaded when it outlives the local retention.
	MinSegmentBytes int
	// SealRecords is the least number of records at the end of a log for which the node builds a column file. Uploads wait a while for it.
	// 0: nothing builds column files.
	SealRecords int
	// CacheBytes bounds the blocks that are kept for readers. Half as much again can be in flight.
	CacheBytes int64
	// Interval is how often the logs are checked for uploads and evictions.
	Interval time.Duration
}

// DefaultConfig returns the defaults, without a Store.
func DefaultConfig() Config {
	return Config{SegmentBytes: 64 << 20, MinSegmentBytes: 1 << 20, CacheBytes: 64 << 20, Interval: time.Second}
}

// Validate returns an Invalid error if a setting is out of range.
func (c *Config) Validate() error {
	if c.MinSegmentBytes <= 0 || c.SegmentBytes < c.MinSegmentBytes || c.SegmentBytes > 256<<20 || c.CacheBytes < 2*logformat.BlockBytes || c.Interval <= 0 {
		return fault.New(fault.Invalid, "partition: Tiering must have 0 < MinSegmentBytes <= SegmentBytes <= 256 MiB, CacheBytes >= 2 MiB and a positive Interval")
	}
	return nil
}

// DefaultLocalRetention applies to streams without catalog.ConfigLocalRetention.
const DefaultLocalRetention = 24 * time.Hour

// localRetention is how much of a log stays on disk after it was uploaded.
type localRetention struct {
	micros int64
	bytes  uint64 // per partition
}

// localRetentionOf follows Kafka: a negative value sets no limit of its own, which leaves the stream's retention.
func localRetentionOf(def *internalv1.StreamDef) localRetention {
	l := localRetention{DefaultLocalRetention.Microseconds(), math.MaxUint64}
	if ms, err := strconv.ParseInt(def.Configs[catalog.ConfigLocalRetention], 10, 64); err == nil {
		if l.micros = math.MaxInt64; ms >= 0 {
			l.micros = min(ms, 1<<50) * 1000
		}
	}
	if n, err := strconv.ParseInt(def.Configs[catalog.ConfigLocalRetentionBytes], 10, 64); err == nil && n >= 0 {
		l.bytes = uint64(n)
	}
	return l
}
