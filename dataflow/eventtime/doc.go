// Package eventtime assigns rows to tumbling, hopping and cumulating windows, decides which rows are late, and holds rows
// back until their window closes.
//
// Times and durations are in microseconds. IsLate depends only on the watermark that a row carries, never on when the row
// is processed, so a query can find the late rows again.
package eventtime
