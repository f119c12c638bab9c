// Package bulk tests statements that change more rows than fit in a node's memory, and the limit on Kafka transactions, on the real binary.
//
// By default a small --query-memory makes a small table count as large. With MILLRACE_SCALE=50, the table has a million rows of 200 bytes.
package bulk
