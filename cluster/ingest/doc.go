// Package ingest is the path from a client's records to the primary of their partition: admission control, rate limits, validation,
// deduplication, batching, compression and forwarding to other nodes.
//
// It makes no decision about what is committed; package partition does. The callback that reports the result of an append may run on the
// log's goroutine and must never block.
package ingest
