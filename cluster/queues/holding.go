package queues

import (
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// compactionPatience is how long a job may suspend the compaction of its topic before that is reported.
const compactionPatience = 24 * time.Hour

// firstBatch describes the batch with a shard's first unfinished job. It is kept because it may be in the archive.
type firstBatch struct {
	base, end      ids.Offset
	arrival, bytes int64
}

// holds reports whether retention or compaction would have removed the shard's first unfinished job, which is at an offset. The time of its arrival
// counts, because a job that is not due holds the finished ones after it too.
func (sh *shard) holds(l *layout, q *queue, offset ids.Offset) bool {
	logs := sh.store.svc.Logs
	def := l.catalog.Streams[ids.StreamID(l.catalog.LogOf(l.streamOf(q, sh.id).Stream).Id)]
	age, size := def.Stream.RetentionUs, def.Stream.RetentionBytes
	if catalog.CompactsOnly(def) {
		age, size = 0, 0
	}
	if most := compactionPatience.Microseconds(); catalog.IsCompactedTopic(def) && (age <= 0 || age > most) {
		age = most
	}
	if age <= 0 && size <= 0 {
		return false
	}
	var first firstBatch
	if sh.update(func(*ledger.Ledger, int64) { first = sh.first }); offset < first.base || offset >= first.end {
		first = firstBatch{}
		_ = sh.withBatchAt(offset, func(b *logformat.Batch) { // the shard's own reads report an error
			first = firstBatch{b.BaseOffset, b.BaseOffset + ids.Offset(b.Count), b.TimeMicros, max(int64(len(b.Payload)), int64(b.UncompressedBytes))}
		})
		sh.update(func(*ledger.Ledger, int64) { sh.first = first })
	}
	log, err := logs.End(sh.store.partition, sh.log)
	if first.end == 0 || err != nil {
		return false
	}
	return age > 0 && logs.TimeReached()-first.arrival > age || size > 0 && first.base <= log.Start && log.Bytes-first.bytes >= size
}
