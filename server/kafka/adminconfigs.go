package kafka

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/partition/tiering"
)

// setting is a config by Kafka's name. All that a broker of Kafka 4.3 knows of topics can be set, as tools set them and look whether they are; those
// that say how Kafka keeps its files mean nothing here.
type setting struct {
	name     string
	kind     kmsg.ConfigType
	value    string                  // unless it is set
	broker   string                  // what it is called as a default of a broker; empty: it has none
	min, max float64                 // of a number; max 0: none
	also     string                  // a value that is fine although it isn't between them, or none of words
	words    []string                // of a text or list: the only ones; nil: any
	accepts  func(value string) bool // further valid values; may be nil
	doc      string
}

const (
	noEffect   = "Stored, but has no effect: "
	everLonger = "9223372036854775807"
)

// topicSettings are those of topics, by name.
var topicSettings = []setting{
	{name: "cleanup.policy", kind: kmsg.ConfigTypeList, value: "delete", broker: "log.cleanup.policy", words: []string{"delete", "compact"},
		doc: "delete: old records are removed according to retention.ms and retention.bytes. compact: the newest record of each key is kept."},
	{name: "compression.gzip.level", kind: kmsg.ConfigTypeInt, value: "-1", broker: "compression.gzip.level", min: 1, max: 9, also: "-1", doc: noEffect + "batches keep the producer's compression."},
	{name: "compression.lz4.level", kind: kmsg.ConfigTypeInt, value: "9", broker: "compression.lz4.level", min: 1, max: 17, doc: noEffect + "batches keep the producer's compression."},
	{name: "compression.type", kind: kmsg.ConfigTypeString, value: "producer", broker: "compression.type", words: []string{"uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"},
		doc: noEffect + "batches keep the producer's compression."},
	{name: "compression.zstd.level", kind: kmsg.ConfigTypeInt, value: "3", broker: "compression.zstd.level", min: -131072, max: 22, doc: noEffect + "batches keep the producer's compression."},
	{name: "delete.retention.ms", kind: kmsg.ConfigTypeLong, value: "86400000", broker: "log.cleaner.delete.retention.ms",
		doc: "How long a compacted topic retains tombstones, so that consumers can see deletions."},
	{name: "file.delete.delay.ms", kind: kmsg.ConfigTypeLong, value: "60000", broker: "log.segment.delete.delay.ms", doc: noEffect + "logs are not stored in separate segment files."},
	{name: "flush.messages", kind: kmsg.ConfigTypeLong, value: everLonger, broker: "log.flush.interval.messages", min: 1, doc: noEffect + "acknowledged records are always on the disk of every in-sync replica."},
	{name: "flush.ms", kind: kmsg.ConfigTypeLong, value: everLonger, broker: "log.flush.interval.ms", doc: noEffect + "acknowledged records are always on the disk of every in-sync replica."},
	{name: "follower.replication.throttled.replicas", kind: kmsg.ConfigTypeList, doc: noEffect + "replication is not throttled."},
	{name: "index.interval.bytes", kind: kmsg.ConfigTypeInt, value: "4096", broker: "log.index.interval.bytes", doc: noEffect + "logs are not stored in separate segment files."},
	{name: "leader.replication.throttled.replicas", kind: kmsg.ConfigTypeList, doc: noEffect + "replication is not throttled."},
	{name: "local.retention.bytes", kind: kmsg.ConfigTypeLong, value: "-2", broker: "log.local.retention.bytes", min: -2, doc: "With an archive, how many bytes of a partition stay on the local disks; negative: no limit."},
	{name: "local.retention.ms", kind: kmsg.ConfigTypeLong, value: "-2", broker: "log.local.retention.ms", min: -2, doc: "With an archive, how long records stay on the local disks; negative: as long as the topic retains them."},
	{name: "max.compaction.lag.ms", kind: kmsg.ConfigTypeLong, value: everLonger, broker: "log.cleaner.max.compaction.lag.ms", min: 1, doc: "The age at which a record is compacted regardless of segment.ms and min.cleanable.dirty.ratio."},
	{name: "max.message.bytes", kind: kmsg.ConfigTypeInt, broker: "message.max.bytes", doc: "The largest batch that the topic accepts, after compression."},
	{name: "message.timestamp.after.max.ms", kind: kmsg.ConfigTypeLong, value: "3600000", broker: "log.message.timestamp.after.max.ms", doc: noEffect + "any timestamp is accepted."},
	{name: "message.timestamp.before.max.ms", kind: kmsg.ConfigTypeLong, value: everLonger, broker: "log.message.timestamp.before.max.ms", doc: noEffect + "any timestamp is accepted."},
	{name: "message.timestamp.type", kind: kmsg.ConfigTypeString, value: "CreateTime", broker: "log.message.timestamp.type", words: []string{"CreateTime", "LogAppendTime"},
		doc: "Whether a record's timestamp is set by its producer or is the time of the append."},
	{name: "min.cleanable.dirty.ratio", kind: kmsg.ConfigTypeDouble, value: "0.5", broker: "log.cleaner.min.cleanable.ratio", max: 1, doc: "The fraction of a compacted topic's log that must be new before it is compacted again."},
	{name: "min.compaction.lag.ms", kind: kmsg.ConfigTypeLong, value: "0", broker: "log.cleaner.min.compaction.lag.ms", doc: "The minimum time that a record stays uncompacted."},
	{name: "min.insync.replicas", kind: kmsg.ConfigTypeInt, broker: "min.insync.replicas", min: 1,
		doc: noEffect + "a record is acknowledged when it is on the disk of every in-sync replica, and a planned change keeps a majority of replicas in sync."},
	{name: "preallocate", kind: kmsg.ConfigTypeBoolean, value: "false", broker: "log.preallocate", doc: noEffect + "logs are not stored in separate segment files."},
	{name: "remote.log.copy.disable", kind: kmsg.ConfigTypeBoolean, value: "false", doc: "Stops uploads to the archive. Archived records stay readable."},
	{name: "remote.log.delete.on.disable", kind: kmsg.ConfigTypeBoolean, value: "false", doc: noEffect + "only retention deletes archived records."},
	{name: "remote.storage.enable", kind: kmsg.ConfigTypeBoolean, value: "false", doc: "Whether the topic is uploaded to the archive, if the cluster has one. Archived records stay readable when it is turned off."},
	{name: "retention.bytes", kind: kmsg.ConfigTypeLong, value: "-1", broker: "log.retention.bytes", min: math.MinInt64, doc: "The minimum number of bytes that a partition retains; -1 means no limit."},
	{name: "retention.ms", kind: kmsg.ConfigTypeLong, value: "604800000", broker: "log.retention.ms", min: -1, doc: "How long records are retained; -1 means no limit."},
	{name: "segment.bytes", kind: kmsg.ConfigTypeInt, value: "1073741824", broker: "log.segment.bytes", min: 1 << 20, doc: "The size of the end of a topic's log that is not compacted. Values above 16 MiB are treated as 16 MiB."},
	{name: "segment.index.bytes", kind: kmsg.ConfigTypeInt, value: "10485760", broker: "log.index.size.max.bytes", min: 4, doc: noEffect + "logs are not stored in separate segment files."},
	{name: "segment.jitter.ms", kind: kmsg.ConfigTypeLong, value: "0", broker: "log.roll.jitter.ms", doc: noEffect + "logs are not stored in separate segment files."},
	{name: "segment.ms", kind: kmsg.ConfigTypeLong, value: "604800000", broker: "log.roll.ms", min: 1, doc: "The maximum time that the end of a topic's log stays uncompacted."},
	{name: "unclean.leader.election.enable", kind: kmsg.ConfigTypeBoolean, value: "false", broker: "unclean.leader.election.enable",
		doc: noEffect + "only a replica with all acknowledged records can become the leader, unless an operator accepts data loss with millrace cluster recover."},
}

func topicSetting(name string) *setting {
	i, ok := slices.BinarySearchFunc(topicSettings, name, func(s setting, name string) int { return strings.Compare(s.name, name) })
	if !ok {
		return nil
	}
	return &topicSettings[i]
}

// refusal is an error by Kafka's code, with a text for the user.
type refusal struct {
	code *kerr.Error
	text string
}

func (r *refusal) Error() string { return r.text }
func (r *refusal) Unwrap() error { return r.code }

func refuse(code *kerr.Error, format string, args ...any) error {
	return &refusal{code, fmt.Sprintf(format, args...)}
}

// check refuses what the setting can't be.
func (s *setting) check(value *string) error {
	if value == nil {
		return refuse(kerr.InvalidConfig, "Config %s needs a value.", s.name)
	}
	v := strings.TrimSpace(*value)
	bad := func(why string) error {
		return refuse(kerr.InvalidConfig, "Invalid value %.100q for config %s: %s", *value, s.name, why)
	}
	if v == s.also && v != "" || s.accepts != nil && s.accepts(v) {
		return nil
	}
	switch s.kind {
	case kmsg.ConfigTypeBoolean:
		if l := strings.ToLower(v); l != "true" && l != "false" {
			return bad("it must be true or false")
		}
	case kmsg.ConfigTypeInt, kmsg.ConfigTypeLong:
		bits := 64
		if s.kind == kmsg.ConfigTypeInt {
			bits = 32
		}
		n, err := strconv.ParseInt(v, 10, bits)
		switch {
		case err != nil:
			return bad(fmt.Sprintf("it must be a %d-bit integer", bits))
		case float64(n) < s.min:
			return bad(fmt.Sprintf("it must be at least %.0f", s.min))
		case s.max != 0 && float64(n) > s.max:
			return bad(fmt.Sprintf("it must be at most %.0f", s.max))
		}
	case kmsg.ConfigTypeDouble:
		if x, err := strconv.ParseFloat(v, 64); err != nil || !(x >= s.min && x <= s.max) {
			return bad(fmt.Sprintf("it must be a number from %g to %g", s.min, s.max))
		}
	default:
		for _, word := range s.split(v) {
			if s.words != nil && !slices.Contains(s.words, word) {
				return bad("it must be one of " + strings.Join(s.words, ", "))
			}
		}
	}
	return nil
}

// split returns the words of a value: one, unless it is a list.
func (s *setting) split(value string) []string {
	if s.kind != kmsg.ConfigTypeList {
		return []string{value}
	}
	out := []string{}
	for _, word := range strings.Split(value, ",") {
		if word = strings.TrimSpace(word); word != "" {
			out = append(out, word)
		}
	}
	return out
}

// checkSettings looks at what a client sets of a topic, and returns it.
func checkSettings(set func(yield func(name string, value *string) bool)) (map[string]string, error) {
	out := map[string]string{}
	for name, value := range set {
		s := topicSetting(name)
		if s == nil {
			return nil, refuse(kerr.InvalidConfig, "Unknown topic config %.100q.", name)
		}
		if err := s.check(value); err != nil {
			return nil, err
		}
		out[name] = strings.TrimSpace(*value)
	}
	return out, nil
}

// checkTogether refuses settings of a topic that contradict each other.
func checkTogether(set map[string]string) error {
	least, _ := strconv.ParseInt(set["min.compaction.lag.ms"], 10, 64)
	if most, err := strconv.ParseInt(set["max.compaction.lag.ms"], 10, 64); err == nil && least > most {
		return refuse(kerr.InvalidConfig, "min.compaction.lag.ms (%d) exceeds max.compaction.lag.ms (%d).", least, most)
	}
	return nil
}

// valueOf returns a topic's setting, and whether it was set for the topic.
func (t *topic) valueOf(s *setting) (value string, set bool) {
	if v, ok := t.def.GetConfigs()[s.name]; ok {
		return v, true
	}
	def := t.def.GetStream()
	switch s.name {
	case "cleanup.policy":
		if t.table {
			return "compact", true
		}
	case catalog.ConfigArchive:
		return strconv.FormatBool(t.of.state.Archive != nil && catalog.Archivable(t.def)), false
	case catalog.ConfigLocalRetention:
		if t.of.state.Archive != nil {
			return strconv.FormatInt(tiering.DefaultLocalRetention.Milliseconds(), 10), false
		}
	case "max.message.bytes":
		return strconv.Itoa(t.of.maxBatch), false
	case "min.insync.replicas":
		return strconv.Itoa(t.of.replicas()/2 + 1), false
	case "retention.ms": // SQL's streams have one of their own
		if def != nil && def.RetentionUs != catalog.DefaultRetention {
			return orNone(def.RetentionUs / 1000), true
		}
	case "retention.bytes":
		if def != nil && def.RetentionBytes != 0 {
			return orNone(def.RetentionBytes), true
		}
	}
	return s.value, false
}

// orNone writes a limit as Kafka does.
func orNone(n int64) string {
	if n == 0 {
		n = -1
	}
	return strconv.FormatInt(n, 10)
}
