package kafka

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/catalog"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/fetch"
	"github.com/millrace/millrace/server/kafka/txn"
)

// The settings of brokers and groups that can be altered are kept in the cluster's state, as entities. A broker setting applies to all nodes,
// whichever broker the request names: coordinators move between nodes, and must not behave differently afterwards.

const (
	brokerEntity = "broker/" // then the setting's name
	groupEntity  = "group/"  // then the setting's name, a slash and the group's name
)

var (
	autoCreateSetting = setting{name: "auto.create.topics.enable", kind: kmsg.ConfigTypeBoolean, value: "true",
		doc: "Whether a topic is created when a client that allows it requests the topic's metadata."}
	offsetRetentionSetting = setting{name: "offsets.retention.minutes", kind: kmsg.ConfigTypeInt, value: strconv.Itoa(int(offsetRetention / time.Minute)), min: 1,
		doc: "How long a group without members keeps its offsets."}
	transactionTimeoutSetting = setting{name: "transaction.max.timeout.ms", kind: kmsg.ConfigTypeInt, value: "900000", min: 1,
		doc: "The highest transaction.timeout.ms that a producer may request."}
	brokerSettings = []*setting{&autoCreateSetting, &offsetRetentionSetting, &transactionTimeoutSetting}

	heartbeatSetting = setting{name: "consumer.heartbeat.interval.ms", kind: kmsg.ConfigTypeInt, value: "5000", min: 5000, max: 15000,
		doc: "How often a member of a group with group.protocol=consumer sends a heartbeat."}
	sessionSetting = setting{name: "consumer.session.timeout.ms", kind: kmsg.ConfigTypeInt, value: "45000", min: 45000, max: 60000,
		doc: "How long a member of a group with group.protocol=consumer may be silent before it is removed."}
	groupSettings = []*setting{
		&heartbeatSetting, &sessionSetting, &shareResetSetting, &shareAttemptsSetting, &shareHeartbeatSetting, &shareIsolationSetting, &shareLocksSetting,
		&shareLockSetting, &shareRenewSetting, &shareSessionSetting,
	}
)

// entityKey returns where a setting is stored. group is empty for a broker setting.
func (st *setting) entityKey(group string) string {
	if group == "" {
		return brokerEntity + st.name
	}
	return groupEntity + st.name + "/" + group
}

// stored returns a broker's or group's setting, and whether it was altered.
func (t *topics) stored(st *setting, group string) (value string, set bool) {
	all := t.state.GetKafkaEntities()
	i, ok := slices.BinarySearchFunc(all, st.entityKey(group), func(e *internalv1.KafkaEntity, key string) int { return strings.Compare(e.Key, key) })
	if !ok {
		return st.value, false
	}
	return string(all[i].Value), true
}

func (t *topics) number(st *setting, group string) int64 {
	value, _ := t.stored(st, group)
	n, _ := strconv.ParseInt(value, 10, 64) // it was checked when it was set
	return n
}

// duration returns a setting that counts units of time.
func (t *topics) duration(st *setting, group string, unit time.Duration) time.Duration {
	return time.Duration(min(t.number(st, group), int64(math.MaxInt64/unit))) * unit
}

func (t *topics) autoCreates() bool {
	value, _ := t.stored(&autoCreateSetting, "")
	return strings.EqualFold(value, "true")
}

// alterStored changes the settings of the brokers or of a group. With replace, the settings that changes does not name get their defaults.
func (ca *configAdmin) alterStored(ctx context.Context, c *client, kind kmsg.ConfigResourceType, name string, changes []kmsg.IncrementalAlterConfigsRequestResourceConfig, replace, dry bool) error {
	settings, group := brokerSettings, ""
	if kind == kmsg.ConfigResourceTypeGroupConfig {
		if settings, group = groupSettings, name; name == "" {
			return refuse(kerr.InvalidRequest, "The name of the group is empty.")
		}
	} else if err := ca.checkBroker(name); err != nil {
		return err
	}
	values, names := map[string][]byte{}, []string{}
	for _, st := range settings {
		if names = append(names, st.name); replace {
			values[st.entityKey(group)] = nil
		}
	}
	for i, change := range changes {
		at := slices.Index(names, change.Name)
		switch {
		case at < 0 && change.Op == kmsg.IncrementalAlterConfigOpDelete:
			continue // kafka-reassign-partitions removes throttles that were never set
		case at < 0:
			return refuse(kerr.InvalidConfig, "Config %.100q cannot be altered for this resource. The alterable configs are %s.", change.Name, strings.Join(names, ", "))
		case slices.ContainsFunc(changes[:i], func(other kmsg.IncrementalAlterConfigsRequestResourceConfig) bool { return other.Name == change.Name }):
			return refuse(kerr.InvalidRequest, "The request contains config %s more than once.", change.Name)
		case change.Op == kmsg.IncrementalAlterConfigOpDelete:
			values[settings[at].entityKey(group)] = nil
			continue
		case change.Op != kmsg.IncrementalAlterConfigOpSet:
			return refuse(kerr.InvalidConfig, "Cannot append to or subtract from config %s: it is not a list.", change.Name)
		}
		if err := settings[at].check(change.Value); err != nil {
			return err
		}
		values[settings[at].entityKey(group)] = []byte(strings.TrimSpace(*change.Value))
	}
	if len(values) == 0 {
		return nil
	}
	if err := c.checkCluster("altering the configs of brokers and groups"); err != nil {
		return err
	}
	set := &internalv1.SetKafkaEntities{}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		set.Entities = append(set.Entities, &internalv1.KafkaEntity{Key: key, Value: values[key]})
	}
	return ca.proposer.changeOrValidate(ctx, 0, dry, &internalv1.Command{Op: &internalv1.Command_SetKafkaEntities{SetKafkaEntities: set}})
}

type describedConfig = kmsg.DescribeConfigsResponseResourceConfig

// describeStored describes settings that can be altered. altered is the source of those that were.
func (t *topics) describeStored(settings []*setting, group string, altered kmsg.ConfigSource) (out []describedConfig) {
	for _, st := range settings {
		c := kmsg.NewDescribeConfigsResponseResourceConfig()
		value, set := t.stored(st, group)
		c.Name, c.Value, c.ConfigType, c.Documentation, c.Source, c.IsDefault = st.name, &value, st.kind, &st.doc, kmsg.ConfigSourceDefaultConfig, !set
		if set {
			c.Source = altered
			c.ConfigSynonyms = append(c.ConfigSynonyms, kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{Name: st.name, Value: &value, Source: altered})
		}
		c.ConfigSynonyms = append(c.ConfigSynonyms, kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{Name: st.name, Value: &st.value, Source: kmsg.ConfigSourceDefaultConfig})
		out = append(out, c)
	}
	return out
}

// configuredGroups returns the groups that have an altered setting.
func (ca *configAdmin) configuredGroups() []string {
	var names []string
	for key := range ca.view.entities(groupEntity) {
		_, name, _ := strings.Cut(key, "/")
		names = append(names, name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// describeBroker returns the settings of the broker with a number, or with an empty name those that were altered for all brokers.
// It lists what is true of a node, and omits Kafka's settings for threads, buffers and features that do not exist here.
func (ca *configAdmin) describeBroker(name string) []describedConfig {
	all := ca.view.topics()
	out := all.describeStored(brokerSettings, "", kmsg.ConfigSourceDynamicDefaultBrokerConfig)
	if name == "" {
		return slices.DeleteFunc(out, func(c describedConfig) bool { return c.IsDefault })
	}
	add := func(name, value string, kind kmsg.ConfigType, doc string) {
		c := kmsg.NewDescribeConfigsResponseResourceConfig()
		c.Name, c.Value, c.ReadOnly, c.Source, c.ConfigType, c.Documentation = name, &value, true, kmsg.ConfigSourceStaticBrokerConfig, kind, &doc
		out = append(out, c)
	}
	address, zone := ca.address, ""
	for _, m := range all.brokers {
		if strconv.Itoa(int(m.Broker)) == name {
			address, zone = cmp.Or(m.Kafka, address), m.Zone
		}
	}
	add("advertised.listeners", securityProtocol(ca.tls, ca.view.Policy())+"://"+address, kmsg.ConfigTypeList, "The address that clients connect to: --kafka-advertise.")
	add("broker.id", name, kmsg.ConfigTypeInt, "The node's broker ID.")
	add("node.id", name, kmsg.ConfigTypeInt, "The node's broker ID.")
	if zone != "" {
		add("broker.rack", zone, kmsg.ConfigTypeString, "The node's zone: --zone.")
	}
	add("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector", kmsg.ConfigTypeString, "A consumer with client.rack fetches from an in-sync replica in that zone.")
	for _, f := range ca.fixedSettings(all) {
		add(f.name, f.value, f.kind, f.doc)
	}
	defaults := &topic{of: all}
	for i := range topicSettings {
		if t := &topicSettings[i]; t.broker != "" {
			value, _ := defaults.valueOf(t)
			add(t.broker, value, t.kind, t.doc)
		}
	}
	slices.SortFunc(out, func(a, b describedConfig) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// fixedSettings are the read-only settings that all brokers share.
func (ca *configAdmin) fixedSettings(all *topics) (out []setting) {
	add := func(kind kmsg.ConfigType, value, doc string, names ...string) {
		for _, name := range names {
			out = append(out, setting{name: name, kind: kind, value: value, doc: doc})
		}
	}
	count := func(n int, doc string, names ...string) { add(kmsg.ConfigTypeInt, strconv.Itoa(n), doc, names...) }
	millis := func(d time.Duration, doc, name string) { count(int(d.Milliseconds()), doc, name) }
	count(all.replicas(), "The number of replicas of every partition.", "default.replication.factor", "offsets.topic.replication.factor", "transaction.state.log.replication.factor")
	count(all.replicas()/2+1, "The minimum number of in-sync replicas during a planned change.", "transaction.state.log.min.isr")
	count(catalog.DefaultWidth(all.state), "The default number of partitions of a topic.", "num.partitions")
	count(catalog.CoordinatorPartitions(all.state), "The number of the cluster's partitions.", "offsets.topic.num.partitions", "transaction.state.log.num.partitions")
	count(int(catalog.DefaultRetention/time.Hour.Microseconds()), "The default retention of a topic.", "log.retention.hours")
	count(maxOffsetMetadata, "The size limit of the metadata of a committed offset.", "offset.metadata.max.bytes")
	count(fetch.MaxResponseBytes, "The size limit of a Fetch response. A single batch may exceed it.", "fetch.max.bytes")
	count(ca.config.MaxRequestBytes, "The size limit of a Produce request.", "socket.request.max.bytes")
	count(ca.config.MaxConnections, "The limit of Kafka connections to one node.", "max.connections")
	count(partitionsAtOnce, "The limit of partitions in one DescribeTopicPartitions response.", "max.request.partition.size.limit")
	count(ca.groupConfig.MaxMembers, "The limit of members in a classic group.", "group.max.size")
	count(ca.consumersConfig.MaxMembers, "The limit of members in a group with group.protocol=consumer.", "group.consumer.max.size")
	count(int(sessionSetting.min), "The lowest consumer.session.timeout.ms of a group.", "group.consumer.min.session.timeout.ms")
	count(int(sessionSetting.max), "The highest consumer.session.timeout.ms of a group.", "group.consumer.max.session.timeout.ms")
	count(int(heartbeatSetting.min), "The lowest consumer.heartbeat.interval.ms of a group.", "group.consumer.min.heartbeat.interval.ms")
	count(int(heartbeatSetting.max), "The highest consumer.heartbeat.interval.ms of a group.", "group.consumer.max.heartbeat.interval.ms")
	millis(ca.consumersConfig.Session, "The default of a group's consumer.session.timeout.ms.", "group.consumer.session.timeout.ms")
	millis(ca.consumersConfig.Interval, "The default of a group's consumer.heartbeat.interval.ms.", "group.consumer.heartbeat.interval.ms")
	millis(ca.groupConfig.MinSession, "The lowest session.timeout.ms of a classic group's member.", "group.min.session.timeout.ms")
	millis(ca.groupConfig.MaxSession, "The highest session.timeout.ms of a classic group's member.", "group.max.session.timeout.ms")
	millis(ca.groupConfig.Quiet, "How long the first rebalance of a group waits for another member.", "group.initial.rebalance.delay.ms")
	millis(ca.config.IdleTimeout, "How long a connection may be idle.", "connections.max.idle.ms")
	millis(sweepEvery, "How often expired offsets are removed.", "offsets.retention.check.interval.ms")
	millis(txn.Expiration, "How long an unused transactional ID is kept.", "transactional.id.expiration.ms")
	add(kmsg.ConfigTypeList, "uniform,range", "The assignors for group.remote.assignor.", "group.consumer.assignors")
	add(kmsg.ConfigTypeList, "classic,consumer", "The values of group.protocol.", "group.coordinator.rebalance.protocols")
	add(kmsg.ConfigTypeString, "bidirectional", "A running group can change its protocol in both directions.", "group.consumer.migration.policy")
	add(kmsg.ConfigTypeList, logDir, "The name of the data directory in DescribeLogDirs.", "log.dirs")
	add(kmsg.ConfigTypeList, "broker,controller", "Any node can serve both roles.", "process.roles")
	add(kmsg.ConfigTypeList, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512", "The SASL mechanisms.", "sasl.enabled.mechanisms")
	add(kmsg.ConfigTypeBoolean, "true", "Always on.", "auto.leader.rebalance.enable", "controlled.shutdown.enable", "delete.topic.enable", "log.cleaner.enable")
	add(kmsg.ConfigTypeBoolean, "false", "Not supported.", "remote.log.storage.system.enable", "transaction.two.phase.commit.enable")
	return out
}
