// Package queues tests work queues on real processes: through SQL, HTTP, the Go client and Kafka's share groups, and with SKIP LOCKED.
package queues
