// Package internaltable declares the names and definitions of the tables and streams that the cluster keeps for itself.
//
// Most of them are created at their first use, so all names are reserved from the start. A cluster stores a definition when it creates the
// relation, and a change here does not reach that copy. The package never creates or reads a relation itself.
package internaltable

import (
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

const (
	// AlertHistory has a row for each episode in which an instance of an alert fired.
	AlertHistory = "_alert_history"
	// Audit is the audit log, a stream. It exists once authentication is on.
	Audit = "_audit"
	// Claims is a raw stream with a batch for each transaction that holds claims or table locks in a partition.
	Claims = "_claims"
	// Commits is a raw stream with the decisions of cluster transactions.
	Commits = "_commits"
	// ConsumerOffsets is the name under which Kafka clients see KafkaState. It is not in the catalog.
	ConsumerOffsets = "__consumer_offsets"
	// Ends is a raw stream whose batches prepare the commits of Kafka transactions.
	Ends = "_ends"
	// IngestKeys has a digest of each recent request that had an idempotency key.
	IngestKeys = "_ingest_keys"
	// KafkaState is a raw stream with the state of Kafka groups and transactional IDs.
	KafkaState = "_kafka_state"
	// MetricMetadata has the types and descriptions of metrics, by the ID of their stream.
	MetricMetadata = "_metric_metadata"
	// Notifications is the stream of NOTIFY payloads. Listeners follow its end, and older records are retained only for inspection.
	Notifications = "_notifications"
	// Notified stores what the receivers of alerts have been sent, by alert and endpoint.
	Notified = "_notified"
	// Problems has the cluster's current problems, which the built-in alert reports.
	Problems = "_problems"
	// Producers has the last sequence of each named producer, by the ID of its stream.
	Producers = "_producers"
	// QueueState is a raw stream with the state of the jobs of queues and share groups.
	QueueState = "_queue_state"
	// Registry has the schema registry's entries. Privileges on it apply to all subjects.
	Registry = "_registry"
	// RuleAlerts has the instances of Prometheus alerting rules.
	RuleAlerts = "_rule_alerts"
	// RuleGroups has the outcome of the last evaluation of each group of Prometheus rules.
	RuleGroups = "_rule_groups"
	// SinkDead has the rows that the targets of sinks have rejected.
	SinkDead = "_sink_dead"
	// Sinks stores the progress of sinks.
	Sinks = "_sinks"
	// SourcePositions stores the positions of sources.
	SourcePositions = "_source_positions"
	// Subscribers stores the positions of named subscribers, by the name of their view.
	Subscribers = "_subscribers"
)

// definitions has every reserved name. The statement is empty if SQL does not define the relation.
var definitions = map[string]string{
	AlertHistory: `CREATE TABLE _alert_history (alert TEXT, instance TEXT, fired_at TIMESTAMPTZ, resolved_at TIMESTAMPTZ,
	labels JSONB, severity TEXT, summary TEXT, PRIMARY KEY (alert, instance, fired_at))`,
	Audit: `CREATE STREAM _audit (at TIMESTAMPTZ, node TEXT, role TEXT, address TEXT, action TEXT, object TEXT, outcome TEXT, times BIGINT)
	WITH (format = 'json', retention = '90 days')`,
	IngestKeys:     `CREATE TABLE _ingest_keys (key TEXT PRIMARY KEY, seen TIMESTAMPTZ NOT NULL)`,
	MetricMetadata: `CREATE TABLE _metric_metadata (stream BIGINT, name TEXT, type TEXT, help TEXT, unit TEXT, seen TIMESTAMPTZ, PRIMARY KEY (stream, name))`,
	Notifications:  `CREATE STREAM _notifications (node TEXT, session BIGINT, channel TEXT, payload TEXT) WITH (format = 'json', retention = '1 hour', retention_bytes = 268435456)`,
	Notified: `CREATE TABLE _notified (alert TEXT, receiver TEXT, endpoint TEXT, version BIGINT NOT NULL, told JSONB NOT NULL,
	PRIMARY KEY (alert, receiver, endpoint))`,
	Problems: `CREATE TABLE _problems (problem TEXT, object TEXT, severity TEXT, text TEXT, advice TEXT, PRIMARY KEY (problem, object))`,
	Producers: `CREATE TABLE _producers (stream BIGINT, name TEXT, owner BIGINT NOT NULL, sequence BIGINT NOT NULL, digests TEXT NOT NULL,
	seen TIMESTAMPTZ NOT NULL, PRIMARY KEY (stream, name))`,
	Registry: `CREATE TABLE _registry (number BIGINT PRIMARY KEY, entry JSONB NOT NULL)`,
	RuleAlerts: `CREATE TABLE _rule_alerts (rule_group TEXT, instance TEXT, rule TEXT, alert TEXT, labels JSONB, annotations JSONB, value TEXT, state TEXT,
	since TIMESTAMPTZ, fired_at TIMESTAMPTZ, absent_at TIMESTAMPTZ, resolved_at TIMESTAMPTZ, PRIMARY KEY (rule_group, instance))`,
	RuleGroups: `CREATE TABLE _rule_groups (rule_group TEXT PRIMARY KEY, evaluated_at TIMESTAMPTZ, seconds DOUBLE PRECISION, rules JSONB)`,
	SinkDead: `CREATE TABLE _sink_dead (sink BIGINT, tick BIGINT, number BIGINT, "row" JSONB NOT NULL, error TEXT NOT NULL, "time" TIMESTAMPTZ NOT NULL,
	PRIMARY KEY (sink, tick, number))`,
	Sinks: `CREATE TABLE _sinks (sink BIGINT PRIMARY KEY, epoch BIGINT NOT NULL, round BIGINT NOT NULL, tick BIGINT NOT NULL, passed BIGINT NOT NULL,
	offsets JSONB NOT NULL)`,
	SourcePositions: `CREATE TABLE _source_positions (job TEXT, item TEXT, value TEXT NOT NULL, PRIMARY KEY (job, item))`,
	Subscribers: `CREATE TABLE _subscribers (view TEXT, name TEXT, owner BIGINT NOT NULL, tick BIGINT NOT NULL, held BIGINT NOT NULL,
	seen TIMESTAMPTZ NOT NULL, PRIMARY KEY (view, name))`,

	Claims: "", Commits: "", ConsumerOffsets: "", Ends: "", KafkaState: "", QueueState: "",
}

// IsReserved reports whether a name belongs to an internal table or stream.
func IsReserved(name string) bool {
	_, ok := definitions[name]
	return ok
}

// Definition returns the CREATE statement of an internal table or stream. It returns "" for a raw stream, and for any other name.
func Definition(name string) string { return definitions[name] }

// CreateRaw returns the command that creates a raw internal stream unless it exists. A retention of 0 keeps records until they are trimmed.
func CreateRaw(name string, retentionMicros int64) *internalv1.Command {
	return &internalv1.Command{Op: &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{
		Def: &internalv1.StreamDef{Internal: true, Stream: &streamv1.Stream{
			Name: name, Format: "raw", Columns: []*millracev1.Column{{Name: "value", Type: "bytea"}}, RetentionUs: retentionMicros,
		}},
		IfNotExists: true,
	}}}
}
