// Package backup keeps backups of clusters in an archive: a folder, or a bucket of an S3-compatible store. It writes them as the nodes of a living cluster give
// them (proto millrace.v1.Backup), lists and prunes them, and reads them back. It knows nothing of nodes' stores; package cluster/backup/restore makes data folders of
// what it reads.
//
// # What lies where
//
//	backups/20261220T194501Z-c0ffee42.backup               a manifest: one backup
//	files/TIMELINE/0007/log-FIRST-LAST-EPOCH.BOOT-SHA256   entries of partition 7's log
//	files/TIMELINE/0007/facts-SHA256                       what its log store has beside them
//	files/TIMELINE/0007/state-SHA256                       state of views that logs can't give any more
//	segments/CLUSTER/0007/STREAM/...segment                 segments of tiered storage, or copies of them; see segments.go
//	pins/CLUSTER/0007                                      the segments that a restored cluster has inherited
//	erasures/ID                                            the positions of erased records, which a restore erases again
//	damaged/files/...                                      an empty marker for each file that was found damaged
//	deleting/CLUSTER/...                                   the files that a continuous backup is about to delete
//
// TIMELINE begins with the cluster's ID; see Timeline.
//
// A manifest (internalv1.BackupManifest) names all that its backup needs, and is written last, so a backup is there as a whole or not at all. Files are
// shared by backups. One is never changed: its name has the SHA-256 of its content. Whatever no manifest names is left of a backup that didn't end, or
// of one that was pruned; the next backup uses it, or prune removes it.
//
// Each file is a zstd stream of records, each with its length as a uvarint before it; Records and Entries read them, and check the hash before they give anything out.
//
// # What a backup consists of
//
// All of it is as of one tick T: everything stamped up to T is in it, and nothing above.
//
//   - The catalog (BackupManifest.catalog) is a ClusterState, whole, as Raft's snapshots hold it, in effect when T closed: streams, tables, views, alerts,
//     receivers, roles, sinks, brokers' and producers' numbers, members and partitions' configurations as they were.
//   - Logs are entries in the order of their LSN, all streams of a partition together, each an internalv1.LogEntry: header and payload as the
//     partition's replicas store them (partition/logformat), so with offsets, ticks, times, epochs and terms. BackupPartition.first and end say which belong to the log. Files may
//     begin before first, and overlap: an entry that comes again is the same one. An entry whose stream isn't in the catalog, or that ends at or before its
//     stream's start, has its place in the order, and no payload in a restored log. From cluster version 19 on, a sealed batch is a stub, and the
//     parts of its column file precede it in the same file.
//   - Facts are the pairs that a partition's log store has beside entries and index, as of T, in chunks of storage.Export: where each stream begins and
//     since when, the terms of each epoch, open and ended transactions, and producers' records, which know nothing of what came after T: a batch that is sent
//     again after a restore is a repeat exactly if the restored log has it. The replica's own state is among them: epoch and members in it are those of the old cluster.
//   - Consumer groups, their offsets, Kafka's transactions and the positions of sources are records of internal streams, and lie in the logs.
//   - State is all keys that a view has in the partition in the state store, its earlier stages and marks too, in chunks of storage.Export. Only the views
//     that the logs cannot reproduce have it, and the views connected to them. Each lane is as of a tick of its own, none above T, and
//     the logs reach back to what it has read. All other views are computed from the logs.
//
// BackupManifest.objects has the number of rows, and a digest of them, of each table and view at T.
//
// DESIGN.md describes how continuous backups differ, and how a standby applies them.
package backup
