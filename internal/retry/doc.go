// Package retry repeats requests until a deadline (Call), and has the waits between attempts: exponential backoff, and deadlines that leave time
// to report an error to a client.
//
// The caller decides what may be retried and how often; fault.Retryable reports whether an error is transient.
package retry
