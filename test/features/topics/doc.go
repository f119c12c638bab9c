// Package topics tests the binary's streams as Kafka clients and the schema registry's clients see them: Avro, retention, and the admin calls.
package topics
