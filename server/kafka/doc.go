// Package kafka serves Kafka's protocol over the node's logs. A topic is a stream, and a producer's batches are stored as they arrive.
//
// Server accepts connections, authenticates their clients, and routes each request through the table in handlers.go to one of the parts in
// services.go. DESIGN.md describes the parts. Errors use Kafka's own codes. Config bounds the cost of a connection, and nothing that a client
// sends may end more than its own connection.
package kafka
