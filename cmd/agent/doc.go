// Package agent collects what happens on a machine and sends it to a cluster: lines of files, the journal of systemd, syslog,
// MQTT, what speaks the protocols of Fluentd, Graylog and StatsD, lines that come to a socket, figures of the host, and what commands print.
//
// An input makes records and gives them to the queue of their stream, together with the position up to which it has read. The queue writes both into one entry of
// its journal. From there the sender takes entries in their order, as batches of an idempotent producer whose identity the queue keeps. So a record of an input that
// can be read again is in its stream exactly once, whoever stops and when: what isn't in the journal is read again, and what was sent already is recognised.
//
// While the cluster is away the journal grows up to its bound. Then inputs that can wait do, and what others bring is dropped, counted and told.
package agent
