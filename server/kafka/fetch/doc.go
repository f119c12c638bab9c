// Package fetch serves Kafka's Fetch requests: it reads and waits for records, keeps incremental fetch sessions (KIP-227), directs consumers to
// followers in their zone (KIP-392), and encodes responses within a memory budget.
//
// It never writes to a log or a socket. It must never return a record that is not committed to the log, or that the client may not read.
package fetch
