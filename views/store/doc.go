// Package store keeps what a stage of a view has in one partition: its operators' state, the view's rows, the indexes of them, and the
// output deltas of the ticks that are retained. All of it is a Partition: what is new lies in memory, over the state store, until one batch takes
// all of it there.
//
// Which files do what: partition.go is the face. statetable.go, table.go and tablesort.go are a keyed state in memory over the state store,
// and tail.go is its part for ascending keys.
// codec.go says how rows become entries: by their key, whole with a weight, or in blocks of a tick (rows.go, blockindex.go); those of a top-N lie in
// its state (ranked.go). deltas.go has the output by tick. asof.go, undo.go and scan.go read rows as of an older tick: as they are stored, less the
// changes since. unstored.go and smallrows.go spare some scans a flush.
// index.go keeps and builds indexes. copies.go and the other copy*.go files keep column copies of the rows.
//
// It decides nothing about when to flush, and knows nothing of other nodes.
package store
