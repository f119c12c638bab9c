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
		Summary: "The cluster has no leader: views stand still, and no node takes over from one that fails",
		Advice:  `Start the missing nodes; "millrace cluster status" names them`,
	},
	{
		Name: "MillraceNodeGone", Expr: `up{job="` + Job + `"} == 0`, For: "1m", Severity: "critical",
		Summary: "Node {{ $labels.instance }} doesn't answer",
		Advice:  `Start it again, or look at its log and network; if it won't come back: "millrace cluster remove NODE"`,
	},
	{
		Name: "MillraceAppendsRefused", Expr: `sum(millrace_cluster_partitions{state="refusing"}) > 0`, For: "1m", Severity: "critical",
		Summary: "Partitions that take no appends, as too few of their replicas answer: {{ $value }}",
		Advice:  "Start the missing nodes",
	},
	{
		Name: "MillraceReplicasMissing", Expr: `sum(millrace_cluster_partitions{state="under_replicated"}) > 0`, For: "10m", Severity: "warning",
		Summary: "Partitions with fewer replicas in sync than wanted: {{ $value }}",
		Advice:  `Start the missing nodes, or take those that won't come back out with "millrace cluster remove NODE"`,
	},
	{
		Name: "MillraceReplicaHeld", Expr: `millrace_replicas_held > 0`, For: "1m", Severity: "critical",
		Summary: "{{ $labels.instance }} keeps acknowledged records that their primary lacks",
		Advice:  `Choose whose copy counts: "millrace cluster recover --help"`,
	},
	{
		Name: "MillraceViewFailed", Expr: `max(millrace_views{state=~"failed|held"}) > 0`, For: "1m", Severity: "critical",
		Summary: "Views that have failed, or wait for a node that is missing: {{ $value }}",
		Advice:  "SHOW VIEWS says which, and why",
	},
	{
		Name: "MillraceViewBehind", Expr: `max by (view) (millrace_view_lag_seconds) > 30`, For: "2m", Severity: "warning",
		Summary: "View {{ $labels.view }} is {{ $value | humanizeDuration }} behind",
		Advice:  "EXPLAIN ANALYZE {{ $labels.view }} shows the stage that holds it up",
	},
	{
		Name: "MillraceConnectorAway", Expr: `max by (name, kind) (millrace_connector_up) == 0`, For: "5m", Severity: "warning",
		Summary: "The {{ $labels.kind }} {{ $labels.name }} can't work with its other system",
		Advice:  "SHOW SOURCES and SHOW SINKS say why",
	},
	{
		Name: "MillraceSourceQuiet", Expr: `min by (stream) (millrace_stream_quiet_seconds) > on (stream) max by (stream) (millrace_stream_quiet_after_seconds)`, For: "0m", Severity: "warning",
		Summary: "Nothing has come into stream {{ $labels.stream }} for {{ $value | humanizeDuration }}, longer than its quiet_after",
		Advice:  "Look at what sends to it",
	},
	{
		Name: "MillraceSourceStopped", Expr: `(sum by (stream) (increase(millrace_stream_appended_records_total[10m])) == 0
  and sum by (stream) (increase(millrace_stream_appended_records_total[10m] offset 1h)) > 0)
  unless on (stream) millrace_stream_quiet_after_seconds`, For: "0m", Severity: "info",
		Summary: "Nothing has come into stream {{ $labels.stream }} for 10 minutes, and an hour ago records came",
		Advice:  "ALTER STREAM {{ $labels.stream }} SET (quiet_after = '...') says how long it may be quiet",
	},
	{
		Name: "MillraceRecordsDead", Expr: `sum by (stream) (rate(millrace_stream_dead_records_total[5m])) / sum by (stream) (rate(millrace_stream_appended_records_total[5m])) > 0.01`, For: "5m", Severity: "warning",
		Summary: "{{ $value | humanizePercentage }} of the records that come into stream {{ $labels.stream }} don't decode",
		Advice:  `"millrace read {{ $labels.stream }} --dead" shows them, and why`,
	},
	{
		Name: "MillraceDiskLow", Expr: `millrace_disk_free_bytes < 2 * millrace_disk_reserve_bytes`, For: "1m", Severity: "critical",
		Summary: "The disk of {{ $labels.instance }} is nearly full: {{ $value | humanize1024 }}B are left, and it soon takes no appends",
		Advice:  "Free disk space there, or shorten the retention of a stream with ALTER STREAM name SET (retention = '1 day')",
	},
	{
		Name: "MillraceDiskFills", Expr: `predict_linear(millrace_disk_free_bytes[6h], 86400) < millrace_disk_reserve_bytes and millrace_disk_free_bytes offset 1h`, For: "30m", Severity: "warning",
		Summary: "The disk of {{ $labels.instance }} is full within a day if it goes on like this",
		Advice:  "Free disk space there, or shorten the retention of a stream with ALTER STREAM name SET (retention = '1 day')",
	},
	{
		Name: "MillraceCertificateExpires", Expr: `millrace_tls_expiry_timestamp_seconds - time() < 14 * 86400`, For: "1h", Severity: "warning",
		Summary: "The certificate of {{ $labels.instance }} ({{ $labels.certificate }}) expires in {{ $value | humanizeDuration }}",
		Advice:  "Renew it with \"millrace certs DIR --renew\" and copy it to the node, which reads it by itself",
	},
}
