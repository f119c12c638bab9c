package stats

// LogTotals are the statistics of a log, summed over all partitions.
type LogTotals struct {
	Records, Bytes, Dead, Unread uint64
	Evicted, Archived            uint64 // of Bytes, those that are only in the archive, and all that are there
	Disk                         uint64 // of the batches and column files on the primaries
}
