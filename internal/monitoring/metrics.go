// Package monitoring has the table of the metrics that a node tells at /metrics, and what is made from it for those who watch nodes: a
// dashboard, alerting rules and a scrape configuration. It does no I/O. A metric, a panel or a rule is changed here and nowhere else.
package monitoring

// Prefix begins the name of every metric of ours.
const Prefix = "millrace_"

// Kind is what a metric is to Prometheus.
type Kind string

// Kinds of metrics.
const (
	Counter   Kind = "counter"
	Gauge     Kind = "gauge"
	Histogram Kind = "histogram"
)

// Metric is one metric of a node.
type Metric struct {
	Name    string // without Prefix
	Kind    Kind
	Help    string
	Labels  []string
	Buckets []float64 // of a histogram: upper bounds, seconds
	Old     bool      // stays for those who use it; the dashboard and the rules don't
}

// The buckets of durations: of what should take milliseconds, and of what may take long.
var (
	quick = []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 5}
	slow  = []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 5, 30}
)

// Metrics are all of them. Counters count since the process began. Labels are bounded: stream and view have the names of up to 200 with the
// most traffic, and "other" for the rest. Names and labels stay, and mean what they did: people's dashboards have them.
var Metrics = []Metric{
	// Does data come?
	{Name: "stream_appended_records_total", Kind: Counter, Labels: []string{"stream"}, Help: "Records appended to a stream. Each record is counted once, by the primary of its partition."},
	{Name: "stream_appended_bytes_total", Kind: Counter, Labels: []string{"stream"}, Help: "Bytes appended to a stream, as they are stored."},
	{Name: "append_duration_seconds", Kind: Histogram, Buckets: quick, Help: "Time from the receipt of a client's append to its acknowledgement."},
	{Name: "appends_total", Kind: Counter, Help: "Batches accepted."},
	{Name: "appends_refused_total", Kind: Counter, Labels: []string{"reason"}, Help: "Batches rejected, by reason."},
	{Name: "append_pending_bytes", Kind: Gauge, Help: "Bytes of appends that are waiting for the disk or for replicas."},
	{Name: "ingest_held_bytes", Kind: Gauge, Help: "Bytes of client appends that this node holds in memory."},
	{Name: "ingest_refused_total", Kind: Counter, Help: "Appends rejected because the node or the client's connection was overloaded."},
	{Name: "stream_records", Kind: Gauge, Labels: []string{"stream"}, Help: "Records that a stream retains in the partitions whose primary is this node."},
	{Name: "stream_bytes", Kind: Gauge, Labels: []string{"stream"}, Help: "Bytes that a stream retains in the partitions whose primary is this node."},
	{Name: "stream_quiet_seconds", Kind: Gauge, Labels: []string{"stream"}, Help: "Time since a stream's newest record in the partitions whose primary is this node. Reported only for streams with quiet_after."},
	{Name: "stream_quiet_after_seconds", Kind: Gauge, Labels: []string{"stream"}, Help: "A stream's quiet_after option: how long it may receive no records before that is reported as a problem."},
	{Name: "partition_end_bytes", Kind: Gauge, Old: true, Labels: []string{"partition"}, Help: "Bytes in the logs of a partition whose primary is this node."},

	// Is history archived?
	{Name: "stream_archived_bytes", Kind: Gauge, Labels: []string{"stream"}, Help: "Bytes of a stream that are in the archive, in the partitions whose primary is this node."},
	{Name: "archive_backlog_bytes", Kind: Gauge, Help: "Bytes that this node has yet to upload to the archive, including log tails that are not due."},
	{Name: "archive_stalled_seconds", Kind: Gauge, Help: "How long this node's oldest due upload, eviction or read of the archive has made no progress."},
	{Name: "archive_damaged_ranges", Kind: Gauge, Help: "Ranges of offsets that this node has found missing or corrupt in the archive."},
	{Name: "archive_uploaded_segments_total", Kind: Counter, Help: "Segments that this node has uploaded to the archive."},
	{Name: "archive_uploaded_bytes_total", Kind: Counter, Help: "Compressed bytes that this node has uploaded to the archive."},
	{Name: "archive_fetched_blocks_total", Kind: Counter, Help: "Requests for blocks that this node has sent to the archive for readers."},
	{Name: "archive_fetched_bytes_total", Kind: Counter, Help: "Compressed bytes that this node has fetched from the archive for readers."},
	{Name: "archive_errors_total", Kind: Counter, Help: "Uploads, evictions and block requests that failed on this node."},

	// Is it fresh?
	{Name: "tick_microseconds", Kind: Gauge, Help: "The newest tick that this node has seen."},
	{Name: "view_lag_seconds", Kind: Gauge, Labels: []string{"view"}, Help: "How far a view lags behind the newest closed tick in this node's partitions."},
	{Name: "view_latency_seconds", Kind: Histogram, Buckets: slow, Labels: []string{"view"}, Help: "Age of a tick when its new rows of a view become readable in this node's partitions. The 20 busiest views have their own label; the rest are combined as other."},
	{Name: "views", Kind: Gauge, Labels: []string{"state"}, Help: "Views that have partitions on this node, by their state in SHOW VIEWS."},
	{Name: "view_tick_microseconds", Kind: Gauge, Labels: []string{"view"}, Help: "The lowest tick that a view has reached in this node's partitions."},

	// Is it right?
	{Name: "backup_last_success_timestamp_seconds", Kind: Gauge, Help: "When the latest backup that this node coordinated finished, in seconds since 1970, or 0 if there is none. The maximum over all nodes is the cluster's latest backup."},
	{Name: "stream_dead_records_total", Kind: Counter, Labels: []string{"stream"}, Help: "Records appended to a stream that cannot be decoded (dead letters)."},
	{Name: "stream_dead_records", Kind: Gauge, Labels: []string{"stream"}, Help: "Dead letters that a stream retains in the partitions whose primary is this node."},
	{Name: "view_errors_total", Kind: Counter, Labels: []string{"view"}, Help: "Expression evaluations that failed in a view on this node."},
	{Name: "view_late_total", Kind: Counter, Labels: []string{"view"}, Help: "Rows that a view dropped on this node because their window was already complete."},

	// What is full?
	{Name: "view_busy_seconds_total", Kind: Counter, Labels: []string{"view"}, Help: "Time that this node's workers spent computing a view."},
	{Name: "view_queued_bytes", Kind: Gauge, Labels: []string{"view"}, Help: "Bytes of input rows that are waiting to be processed by a view in this node's partitions."},
	{Name: "view_rows", Kind: Gauge, Labels: []string{"view"}, Help: "Rows of a view in this node's partitions."},
	{Name: "view_state_bytes", Kind: Gauge, Labels: []string{"view"}, Help: "Bytes of a view's state in this node's partitions."},
	{Name: "log_fsync_duration_seconds", Kind: Histogram, Buckets: quick, Help: "Duration of the log store's fsync calls."},
	{Name: "log_fsyncs_total", Kind: Counter, Help: "Fsync calls of the log store."},
	{Name: "log_fsync_seconds_total", Kind: Counter, Help: "Time spent in the log store's fsync calls."},
	{Name: "compaction_debt_bytes", Kind: Gauge, Labels: []string{"store"}, Help: "Bytes that a store still has to compact."},
	{Name: "commit_waits_total", Kind: Counter, Labels: []string{"store"}, Help: "Commits that had to wait for a store's compactions."},
	{Name: "disk_bytes", Kind: Gauge, Labels: []string{"store"}, Help: "Bytes that a store occupies on disk."},
	{Name: "disk_free_bytes", Kind: Gauge, Help: "Free space on the log store's disk at the last check."},
	{Name: "disk_reserve_bytes", Kind: Gauge, Help: "The free space below which the node rejects appends (--disk-reserve)."},
	{Name: "disk_refused_total", Kind: Counter, Labels: []string{"store"}, Help: "Appends and commits rejected because the disk was nearly full, by store."},
	{Name: "memory_limit_bytes", Kind: Gauge, Help: "The limit that the node's memory use should stay below."},
	{Name: "memory_budget_bytes", Kind: Gauge, Labels: []string{"part"}, Help: "The memory budget of a part of the node. The part total is the whole budget, and the part heap is the limit of the Go heap."},
	{Name: "memory_used_bytes", Kind: Gauge, Labels: []string{"part"}, Help: "Memory in use by a part of the node, for the parts that are measured."},
	{Name: "compactions_total", Kind: Counter, Help: "Compactions of a table's log in a partition (see --compact)."},
	{Name: "compaction_copied_records_total", Kind: Counter, Help: "Rows that compactions of table logs appended again."},
	{Name: "compaction_removed_bytes_total", Kind: Counter, Help: "Bytes that compactions removed from table logs."},

	// Is the cluster whole?
	{Name: "leader", Kind: Gauge, Help: "1 while this node is the cluster's leader, otherwise 0."},
	{Name: "cluster_nodes", Kind: Gauge, Labels: []string{"state"}, Help: "Nodes by state. Only the leader reports this metric."},
	{Name: "cluster_partitions", Kind: Gauge, Labels: []string{"state"}, Help: "Partitions by state: whole (fully replicated), under_replicated, or refusing (rejecting appends). Only the leader reports this metric."},
	{Name: "partitions", Kind: Gauge, Labels: []string{"role"}, Help: "Partitions on this node, by the role of its replica."},
	{Name: "replicas_held", Kind: Gauge, Help: "Replicas on this node that are waiting for an operator because they have acknowledged records that their primary lacks."},
	{Name: "damaged_ranges", Kind: Gauge, Help: "Ranges of this node's stored data that are damaged and not repaired."},
	{Name: "damage_info", Kind: Gauge, Labels: []string{"kind", "object", "partition", "offsets", "state"}, Help: "1 for each damaged or recently repaired range on this node. The object is a stream, table, view or file."},
	{Name: "damage_found_total", Kind: Counter, Help: "Damaged ranges that this node has found."},
	{Name: "damage_repaired_total", Kind: Counter, Help: "Damaged ranges that this node has repaired."},
	{Name: "disk_failing", Kind: Gauge, Help: "1 if this node has found damage three times within a week, otherwise 0."},
	{Name: "scrub_last_success_timestamp_seconds", Kind: Gauge, Help: "When this node last finished verifying all its data, in seconds since 1970; 0 if it never has."},
	{Name: "view_verifications_total", Kind: Counter, Labels: []string{"of", "result"}, Help: "Verifications of views that this node has run, by statement or in the background. They are of rows or of replicas, and their result is equal, different or skipped."},
	{Name: "view_verification_seconds_total", Kind: Counter, Help: "The estimated CPU time, on all nodes, of the verifications that this node has run in the background."},
	{Name: "views_differing", Kind: Gauge, Help: "Views that differ from their query or between their replicas, as far as this node knows. Normally 0."},
	{Name: "ship_sent_bytes_total", Kind: Counter, Help: "Bytes of view state sent to other replicas."},
	{Name: "ship_copied_bytes_total", Kind: Counter, Help: "Bytes of view state sent as full copies to replicas that lagged too far. They are included in ship_sent_bytes_total."},
	{Name: "ship_received_bytes_total", Kind: Counter, Help: "Bytes of view state received from primaries."},
	{Name: "ship_lag_seconds", Kind: Gauge, Help: "How far the view state of the slowest replica lags behind the state stored on this node, among the replicas that are following it."},
	{Name: "ship_replicas_behind", Kind: Gauge, Help: "Replicas that lack the state of at least one view, in the partitions whose primary is this node. Normally 0."},
	{Name: "ship_backlog_bytes", Kind: Gauge, Help: "Bytes of view state kept in memory for lagging replicas."},

	// Who asks?
	{Name: "statement_duration_seconds", Kind: Histogram, Buckets: slow, Labels: []string{"protocol", "kind", "code"}, Help: "Duration of statements, excluding subscriptions. The protocol is grpc, postgresql, http or console. Each fetch of a result that is read in parts has the kind cursor, and text that cannot be parsed has the kind unparsed."},
	{Name: "sessions", Kind: Gauge, Labels: []string{"protocol"}, Help: "Client connections, by protocol."},
	{Name: "readers", Kind: Gauge, Help: "Stream reads and subscriptions that this node is serving."},
	{Name: "query_held_bytes", Kind: Gauge, Help: "Bytes of rows that ad-hoc statements hold in memory on this node."},
	{Name: "query_refused_total", Kind: Counter, Help: "Statements that failed because they exceeded --query-memory or --query-memory-total."},
	{Name: "series_read_bytes_total", Kind: Counter, Help: "Bytes that PromQL queries have read from series files and from batches without an index."},
	{Name: "grpc_call_seconds", Kind: Histogram, Buckets: []float64{.0005, .001, .002, .005, .01, .02, .05, .1, .5, 1, 5, 30}, Labels: []string{"method", "code"}, Help: "Duration of gRPC calls, including streaming calls and calls from other nodes."},
	{Name: "kafka_request_seconds", Kind: Histogram, Buckets: quick, Labels: []string{"request"}, Help: "Time from the receipt of a Kafka request to its response. It includes the time that Fetch waits for records and JoinGroup waits for members."},
	{Name: "kafka_received_bytes_total", Kind: Counter, Help: "Bytes of requests received from Kafka clients."},
	{Name: "kafka_sent_bytes_total", Kind: Counter, Help: "Bytes of responses sent to Kafka clients."},
	{Name: "kafka_fetched_bytes_total", Kind: Counter, Labels: []string{"locality"}, Help: "Bytes of records sent to Kafka consumers. The locality is same_zone, other_zone, or unknown if the consumer has no client.rack or the node has no zone."},
	{Name: "strict_reads_total", Kind: Counter, Help: "Statements that have run with consistency set to strict."},
	{Name: "strict_rounds_total", Kind: Counter, Help: "Rounds of messages that this node has begun for strict reads. Concurrent reads share a round."},
	{Name: "zone_queries_total", Kind: Counter, Labels: []string{"locality"}, Help: "Queries with read_from set to zone. The locality is same_zone if all partitions were assigned to replicas in the node's zone, and otherwise other_zone."},
	{Name: "kafka_connections_closed_total", Kind: Counter, Labels: []string{"reason"}, Help: "Kafka connections that the node closed. The reason is limit (too many connections) or malformed (an invalid request)."},
	{Name: "kafka_group_lag_records", Kind: Gauge, Labels: []string{"group", "topic", "partition"}, Help: "Records that a consumer group has not read yet, reported by the group's coordinator. Above 1000 partitions on one node, lag is reported per topic with the partition all. If there are still too many series, the 999 with the most lag are reported and the rest are combined as other."},
	{Name: "queue_backlog_jobs", Kind: Gauge, Labels: []string{"queue", "source"}, Help: "Unfinished jobs of a queue or share group, including those in flight and the delayed ones. Each node reports the partitions whose primary it is."},
	{Name: "queue_in_flight_jobs", Kind: Gauge, Labels: []string{"queue", "source"}, Help: "Jobs that workers hold."},
	{Name: "queue_delayed_jobs", Kind: Gauge, Labels: []string{"queue", "source"}, Help: "Jobs that wait for their delivery time or for a retry."},
	{Name: "queue_oldest_job_seconds", Kind: Gauge, Labels: []string{"queue", "source"}, Help: "How long ago the oldest unfinished job was first due."},
	{Name: "queue_acknowledged_total", Kind: Counter, Labels: []string{"queue", "source"}, Help: "Jobs that workers have acknowledged."},
	{Name: "queue_failures_total", Kind: Counter, Labels: []string{"queue", "source"}, Help: "Deliveries that were released, were rejected or timed out."},
	{Name: "queue_dead_total", Kind: Counter, Labels: []string{"queue", "source"}, Help: "Jobs that have failed permanently."},
	{Name: "queue_discarded_total", Kind: Counter, Labels: []string{"queue", "source"}, Help: "Unfinished jobs whose records were deleted."},
	{Name: "connector_up", Kind: Gauge, Labels: []string{"name", "kind"}, Help: "0 while the external system of a source or sink is unreachable or rejects its requests, otherwise 1. The kind is source or sink. All connector metrics come from the node that runs the connector."},
	{Name: "connector_behind_records", Kind: Gauge, Labels: []string{"name", "kind"}, Help: "Records that a source has not read yet, if the external system reports that number."},
	{Name: "connector_behind_seconds", Kind: Gauge, Labels: []string{"name", "kind"}, Help: "How far a source lags behind the external system, or a sink's target lags behind its view."},
	{Name: "connector_rows_total", Kind: Counter, Labels: []string{"name", "kind"}, Help: "Records that a source has read, or rows that a sink has written."},
	{Name: "connector_refused_total", Kind: Counter, Labels: []string{"name", "kind"}, Help: "Rows that a sink's target rejected."},
	{Name: "connector_retries_total", Kind: Counter, Labels: []string{"name", "kind"}, Help: "Times that a source or sink had to reconnect."},
	{Name: "connector_held_bytes", Kind: Gauge, Labels: []string{"name", "kind"}, Help: "Bytes of changes that are kept for a sink until they are written to its target."},
	{Name: "notifications_total", Kind: Counter, Labels: []string{"receiver", "result"}, Help: "Requests to alert receivers. The result is sent, refused (the receiver rejected the request) or failed."},
	{Name: "build_info", Kind: Gauge, Labels: []string{"version", "goversion"}, Help: "Always 1. The labels contain the versions of Millrace and Go."},

	// Who is who? Nodes without certificates tell no expiry.
	{Name: "tls_expiry_timestamp_seconds", Kind: Gauge, Labels: []string{"certificate"}, Help: "When a certificate expires, in seconds since 1970. The certificate is authority, node, or clients (the certificate presented to clients)."},
	{Name: "tls_reload_errors_total", Kind: Counter, Help: "Checks of the certificate directory that found unusable files."},
	{Name: "tls_fallbacks_total", Kind: Counter, Help: "Connections to other nodes that fell back to plaintext because the other node did not accept TLS."},
	{Name: "gossip_refused_total", Kind: Counter, Help: "Gossip packets and streams rejected because they did not come from a node of this cluster."},
}

// Find returns the metric of a name, with or without Prefix, nil when there is none.
func Find(name string) *Metric {
	for i := range Metrics {
		if m := &Metrics[i]; m.Name == name || Prefix+m.Name == name {
			return m
		}
	}
	return nil
}
