// Package ttl limits how long a view keeps state: it implements TTLs, deduplication and the retention of closed windows.
//
// A TTL wraps another operator, and replays a backfill to it in tick order. Time comes only from ticks and columns, never
// from a clock, so a view that is created later has the same rows.
package ttl
