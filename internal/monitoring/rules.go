package monitoring

// Job is the name of the scrape job by which the rules know the nodes.
const Job = "millrace"

// Rule is an alert of Prometheus. It says what the cluster can't say of itself, or what people want to hear of in the same way as of everything else.
type Rule struct {
	Name, Expr, For string
	Severity        string // critical: now; warning: today; info: whoever looks
	Summary         string // with {{ $labels.x }} and {{ $value }}
	Advice          string
}

// Rules are all of them.
var Rules = []Rule{
	{
		Name: "MillraceNoLeader", Expr: `(sum(millrace_leader) or vector(0)) == 0`, For: "1m", Severity: "critical",
		Summary: "The cluster has no leader: views are not updated, and failover is not possible",
		Advice:  `Start the missing nodes; "millrace cluster status" lists them`,
	},
	{
		Name: "MillraceNodeGone", Expr: `up{job="` + Job + `"} == 0`, For: "1m", Severity: "critical",
		Summary: "Node {{ $labels.instance }} is unreachable",
		Advice:  `Restart the node, or check its log and network. If it is permanently lost, run "millrace cluster remove NODE"`,
	},
	{
		Name: "MillraceAppendsRefused", Expr: `sum(millrace_cluster_partitions{state="refusing"}) > 0`, For: "1m", Severity: "critical",
		Summary: "Partitions that reject appends because too few replicas are reachable: {{ $value }}",
		Advice:  "Start the missing nodes",
	},
	{
		Name: "MillraceReplicasMissing", Expr: `sum(millrace_cluster_partitions{state="under_replicated"}) > 0`, For: "10m", Severity: "warning",
		Summary: "Partitions with fewer in-sync replicas than the target: {{ $value }}",
		Advice:  `Start the missing nodes, or remove permanently lost nodes with "millrace cluster remove NODE"`,
	},
	{
		Name: "MillraceReplicaHeld", Expr: `millrace_replicas_held > 0`, For: "1m", Severity: "critical",
		Summary: "Node {{ $labels.instance }} holds acknowledged records that the partition's primary does not have",
		Advice:  `Choose which copy to keep; see "millrace cluster recover --help"`,
	},
	{
		Name: "MillraceDataDamaged", Expr: `millrace_damaged_ranges > 0`, For: "1m", Severity: "critical",
		Summary: "Node {{ $labels.instance }} has damaged data that is not repaired",
		Advice:  `Run "millrace cluster scrub --status" to see the data and the remedy`,
	},
	{
		Name: "MillraceViewDiffers", Expr: `max(millrace_views_differing) > 0`, For: "1m", Severity: "critical",
		Summary: "A view differs from its query, or between its replicas",
		Advice:  `Run SHOW PROBLEMS to see the view and the statement that repairs it`,
	},
	{
		Name: "MillraceDiskFailing", Expr: `millrace_disk_failing > 0`, For: "1m", Severity: "warning",
		Summary: "Node {{ $labels.instance }} has found damaged data repeatedly",
		Advice:  `Add a node with a new disk, then run "millrace cluster drain NODE --remove"`,
	},
	{
		Name: "MillraceViewFailed", Expr: `max(millrace_views{state=~"failed|held"}) > 0`, For: "1m", Severity: "critical",
		Summary: "Views that have failed or are waiting for a missing node: {{ $value }}",
		Advice:  "Run SHOW VIEWS to see the affected views and the cause",
	},
	{
		Name: "MillraceViewBehind", Expr: `max by (view) (millrace_view_lag_seconds) > 30`, For: "2m", Severity: "warning",
		Summary: "View {{ $labels.view }} is lagging by {{ $value | humanizeDuration }}",
		Advice:  "Run EXPLAIN ANALYZE {{ $labels.view }} to find the slow stage",
	},
	{
		Name: "MillraceConnectorAway", Expr: `max by (name, kind) (millrace_connector_up) == 0`, For: "5m", Severity: "warning",
		Summary: "The {{ $labels.kind }} {{ $labels.name }} cannot exchange data with its external system",
		Advice:  "Run SHOW SOURCES or SHOW SINKS to see the error",
	},
	{
		Name: "MillraceArchiveBehind", Expr: `millrace_archive_stalled_seconds > 60`, For: "5m", Severity: "warning",
		Summary: "Node {{ $labels.instance }} cannot move records to or from the archive",
		Advice:  "Run millrace cluster archive to see the error and the backlog",
	},
	{
		Name: "MillraceArchiveDamaged", Expr: `millrace_archive_damaged_ranges > 0`, For: "1m", Severity: "critical",
		Summary: "Node {{ $labels.instance }} has found missing or corrupt segments in the archive",
		Advice:  "Run SHOW PROBLEMS to see the files and offsets",
	},
	{
		Name: "MillraceSourceQuiet", Expr: `min by (stream) (millrace_stream_quiet_seconds) > on (stream) max by (stream) (millrace_stream_quiet_after_seconds)`, For: "0m", Severity: "warning",
		Summary: "No records have been appended to stream {{ $labels.stream }} for {{ $value | humanizeDuration }}, which exceeds its quiet_after setting",
		Advice:  "Check the stream's producers or source",
	},
	{
		Name: "MillraceSourceStopped", Expr: `(sum by (stream) (increase(millrace_stream_appended_records_total[10m])) == 0
  and sum by (stream) (increase(millrace_stream_appended_records_total[10m] offset 1h)) > 0)
  unless on (stream) millrace_stream_quiet_after_seconds`, For: "0m", Severity: "info",
		Summary: "No records have been appended to stream {{ $labels.stream }} for 10 minutes, although it was receiving records an hour ago",
		Advice:  "Check the stream's producers or source. To set how long the stream may be idle, run ALTER STREAM {{ $labels.stream }} SET (quiet_after = '...')",
	},
	{
		Name: "MillraceRecordsDead", Expr: `sum by (stream) (rate(millrace_stream_dead_records_total[5m])) / sum by (stream) (rate(millrace_stream_appended_records_total[5m])) > 0.01`, For: "5m", Severity: "warning",
		Summary: "{{ $value | humanizePercentage }} of the records appended to stream {{ $labels.stream }} cannot be decoded",
		Advice:  `Run "millrace read {{ $labels.stream }} --dead" to see the records and their errors`,
	},
	{
		Name: "MillraceDiskLow", Expr: `millrace_disk_free_bytes < 2 * millrace_disk_reserve_bytes`, For: "1m", Severity: "critical",
		Summary: "The disk of {{ $labels.instance }} is nearly full: {{ $value | humanize1024 }}B is free, and the node will soon reject appends",
		Advice:  "Free up disk space on the node, or shorten the retention of a stream with ALTER STREAM name SET (retention = '1 day')",
	},
	{
		Name: "MillraceDiskFills", Expr: `predict_linear(millrace_disk_free_bytes[6h], 86400) < millrace_disk_reserve_bytes and millrace_disk_free_bytes offset 1h`, For: "30m", Severity: "warning",
		Summary: "The disk of {{ $labels.instance }} will be full within a day at the current rate",
		Advice:  "Free up disk space on the node, or shorten the retention of a stream with ALTER STREAM name SET (retention = '1 day')",
	},
	{
		Name: "MillraceCertificateExpires", Expr: `millrace_tls_expiry_timestamp_seconds - time() < 14 * 86400`, For: "1h", Severity: "warning",
		Summary: "The certificate of {{ $labels.instance }} ({{ $labels.certificate }}) expires in {{ $value | humanizeDuration }}",
		Advice:  "Renew the certificate with \"millrace certs DIR --renew\" and copy it to the node, which reloads it automatically",
	},
}
