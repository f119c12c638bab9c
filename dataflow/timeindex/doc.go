// Package timeindex orders parts of an operator's state by time, so that the operator finds what is due without scanning
// the rest.
//
// Queue is the general index. Rows, Blocks and Timers are queues of rows, chunks and keys. Buckets and Expiry find state to
// delete. A key space is the range of keys that begin with the operator's index and one more byte, and each index needs its
// own.
//
// Times are in microseconds since the epoch, and always come from the caller: this package must never read a clock.
package timeindex
