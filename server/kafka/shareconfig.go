package kafka

import (
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// The configs of share groups. The defaults are Kafka's, and the ranges are wider.
var (
	shareResetSetting = setting{name: "share.auto.offset.reset", kind: kmsg.ConfigTypeString, value: "latest", words: []string{"latest", "earliest", "by_duration:PT1H"},
		accepts: func(value string) bool { _, ok := resetDuration(value); return ok },
		doc:     "Where a share group starts in a topic that it has not read before."}
	shareAttemptsSetting = setting{name: "share.delivery.count.limit", kind: kmsg.ConfigTypeInt, value: "5", min: 2, max: 25,
		doc: "How often a record is delivered before it is archived."}
	shareHeartbeatSetting = setting{name: "share.heartbeat.interval.ms", kind: kmsg.ConfigTypeInt, value: "5000", min: 500, max: 15000,
		doc: "How often a member of a share group sends a heartbeat."}
	shareIsolationSetting = setting{name: "share.isolation.level", kind: kmsg.ConfigTypeString, value: "read_uncommitted", words: []string{"read_committed", "read_uncommitted"},
		doc: "Whether a share group waits for transactions, and skips the aborted ones."}
	shareLocksSetting = setting{name: "share.partition.max.record.locks", kind: kmsg.ConfigTypeInt, value: "2000", min: 100, max: 10000,
		doc: "The limit of acquired records in one partition."}
	shareLockSetting = setting{name: "share.record.lock.duration.ms", kind: kmsg.ConfigTypeInt, value: "30000", min: 1000, max: 3600000,
		doc: "How long a member holds a record before it is delivered again."}
	shareRenewSetting = setting{name: "share.renew.acknowledge.enable", kind: kmsg.ConfigTypeBoolean, value: "true",
		doc: "Whether members may renew their locks."}
	shareSessionSetting = setting{name: "share.session.timeout.ms", kind: kmsg.ConfigTypeInt, value: "45000", min: 20000, max: 60000,
		doc: "How long a member of a share group may be silent before it is removed."}
)

// resetDuration parses a value such as by_duration:PT1H.
func resetDuration(value string) (micros int64, ok bool) {
	text, found := strings.CutPrefix(value, "by_duration:P")
	v, err := record.ParseText(record.IntervalT, "P"+text)
	micros, ok = syntax.Micros(v.Interval)
	return micros, found && err == nil && ok && micros >= 0 && v.Interval.Months == 0
}

// ShareOptions implements queues.Deps.ShareOptions.
func ShareOptions(st *internalv1.ClusterState, group string) *internalv1.QueueOptions {
	t := &topics{state: st}
	isolation, _ := t.stored(&shareIsolationSetting, group)
	return &internalv1.QueueOptions{
		LockTimeoutUs: new(t.duration(&shareLockSetting, group, time.Millisecond).Microseconds()), MaxAttempts: new(uint32(t.number(&shareAttemptsSetting, group))),
		MaxInFlight: uint32(t.number(&shareLocksSetting, group)), ReadUncommitted: isolation == shareIsolationSetting.value,
	}
}
