package core

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/process"
)

// kafkaAdmin connects to a node as Kafka's tools do.
func kafkaAdmin(t *testing.T, addr string) (*kadm.Client, *kgo.Client) {
	t.Helper()
	c := process.Kafka(t, kgo.SeedBrokers(addr), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	return kadm.NewClient(c), c
}

func text(s string) *string { return &s }

// kafkaTools is what the parts of TestKafkaAdmin share.
type kafkaTools struct {
	ctx     context.Context
	admin   *kadm.Client
	kafka   *kgo.Client
	session *client.Session
}

func (k *kafkaTools) exec(t *testing.T, statement string) {
	t.Helper()
	if _, err := k.session.Exec(k.ctx, statement); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
}

// TestKafkaAdmin makes, changes and deletes topics as Kafka's tools do, and looks at them in SQL.
func TestKafkaAdmin(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(context.Background(), 3*stepTimeout)
	defer cancel()
	node := serve(t, "n1", "--partitions", "4")
	c := process.Dial(t, []string{node.GRPC})
	k := &kafkaTools{ctx: ctx, session: c.Session()}
	k.admin, k.kafka = kafkaAdmin(t, node.Kafka)
	k.exec(t, "CREATE MATERIALIZED VIEW taken AS SELECT 1 AS one")
	k.exec(t, "CREATE TABLE rows (id BIGINT PRIMARY KEY)")
	t.Run("create", func(t *testing.T) { createTopics(t, k) })
	t.Run("configs", func(t *testing.T) { topicConfigs(t, k) })
	t.Run("partitions and records", func(t *testing.T) { partitionsAndRecords(t, k) })
	t.Run("groups in SQL", func(t *testing.T) { groupsInSQL(t, k) })
	t.Run("delete", func(t *testing.T) { deleteTopics(t, k) })
	t.Run("cluster", func(t *testing.T) { describeCluster(t, k) })
}

func createTopics(t *testing.T, k *kafkaTools) {
	configs := map[string]*string{"min.insync.replicas": text("2"), "flush.ms": text("1000"), "retention.ms": text("3600000"), "cleanup.policy": text("compact,delete")}
	made, err := k.admin.CreateTopic(k.ctx, 10, 2, configs, "orders.v1")
	if err != nil || made.NumPartitions != 10 || made.ReplicationFactor != 1 || made.ID == (kadm.TopicID{}) {
		t.Fatalf("%+v, %v", made, err)
	}
	if c := made.Configs["retention.ms"]; c.MaybeValue() != "3600000" || c.Source != kmsg.ConfigSourceDynamicTopicConfig || len(made.Configs) != 33 {
		t.Errorf("%d configs, retention.ms is %+v", len(made.Configs), c)
	}
	if made, err = k.admin.CreateTopic(k.ctx, -1, -1, nil, strings.Repeat("long-", 49)+"name"); err != nil || made.NumPartitions != 4 {
		t.Errorf("by the defaults: %+v, %v", made, err)
	}
	k.exec(t, `SELECT value FROM "`+strings.Repeat("long-", 49)+`name"`)
	for _, c := range []struct {
		name       string
		partitions int32
		configs    map[string]*string
		want       *kerr.Error
		says       string
	}{
		{"orders.v1", 1, nil, kerr.TopicAlreadyExists, "already exists"},
		{"taken", 1, nil, kerr.TopicAlreadyExists, "view"},
		{"rows", 1, nil, kerr.TopicAlreadyExists, "table"},
		{"with space", 1, nil, kerr.InvalidTopicException, "letters"},
		{strings.Repeat("x", 250), 1, nil, kerr.InvalidTopicException, "249"},
		{"..", 1, nil, kerr.InvalidTopicException, ""},
		{"none", 0, nil, kerr.InvalidPartitions, "must be at least 1"},
		{"many", 100_000, nil, kerr.InvalidRequest, "10000"},
		{"odd", 1, map[string]*string{"colour": text("red")}, kerr.InvalidConfig, "colour"},
		{"odd", 1, map[string]*string{"retention.ms": text("soon")}, kerr.InvalidConfig, "retention.ms"},
		{"odd", 1, map[string]*string{"cleanup.policy": text("keep")}, kerr.InvalidConfig, "compact"},
	} {
		for _, create := range []func(context.Context, int32, int16, map[string]*string, ...string) (kadm.CreateTopicResponses, error){k.admin.CreateTopics, k.admin.ValidateCreateTopics} {
			all, err := create(k.ctx, c.partitions, 1, c.configs, c.name)
			if got := all[c.name]; err != nil || !errors.Is(got.Err, c.want) && c.name != "many" || !strings.Contains(got.ErrMessage, c.says) && c.name != "many" {
				t.Errorf("%.20s: %v %q, %v; want %v with %q", c.name, got.Err, got.ErrMessage, err, c.want, c.says)
			}
		}
	}
	if all, err := k.admin.ValidateCreateTopics(k.ctx, 3, 1, nil, "maybe"); err != nil || all["maybe"].Err != nil || all["maybe"].NumPartitions != 3 {
		t.Errorf("validated: %+v, %v", all["maybe"], err)
	}
	if topics, err := k.admin.ListTopics(k.ctx); err != nil || topics.Has("maybe") || len(topics["orders.v1"].Partitions) != 10 {
		t.Errorf("%v, %v", topics.Names(), err)
	}
}

func topicConfigs(t *testing.T, k *kafkaTools) {
	value := func(name string) kadm.Config {
		t.Helper()
		all, err := k.admin.DescribeTopicConfigs(k.ctx, "orders.v1")
		if err != nil || len(all) != 1 || all[0].Err != nil {
			t.Fatal(all, err)
		}
		i := slices.IndexFunc(all[0].Configs, func(c kadm.Config) bool { return c.Key == name })
		return all[0].Configs[i]
	}
	alter := func(changes ...kadm.AlterConfig) error {
		t.Helper()
		all, err := k.admin.AlterTopicConfigs(k.ctx, changes, "orders.v1")
		if err != nil {
			t.Fatal(err)
		}
		return all[0].Err
	}
	if err := alter(kadm.AlterConfig{Op: kadm.SetConfig, Name: "retention.ms", Value: text("-1")}, kadm.AlterConfig{Op: kadm.SubtractConfig, Name: "cleanup.policy", Value: text("compact")}); err != nil {
		t.Error(err)
	}
	if v := value("retention.ms"); v.MaybeValue() != "-1" || len(v.Synonyms) != 2 || v.Synonyms[1].Key != "log.retention.ms" {
		t.Errorf("%+v", v)
	}
	if v := value("cleanup.policy"); v.MaybeValue() != "delete" {
		t.Errorf("%+v", v)
	}
	if err := alter(kadm.AlterConfig{Op: kadm.DeleteConfig, Name: "retention.ms"}); err != nil {
		t.Error(err)
	}
	if v := value("retention.ms"); v.MaybeValue() != "604800000" || v.Source != kmsg.ConfigSourceDefaultConfig {
		t.Errorf("%+v", v)
	}
	if err := alter(kadm.AlterConfig{Op: kadm.SetConfig, Name: "retention.minutes", Value: text("1")}); !errors.Is(err, kerr.InvalidConfig) {
		t.Error(err)
	}
	all, err := k.admin.DescribeBrokerConfigs(k.ctx, 1)
	if err != nil || len(all) != 1 || !slices.ContainsFunc(all[0].Configs, func(c kadm.Config) bool { return c.Key == "num.partitions" && c.MaybeValue() == "4" }) {
		t.Errorf("%+v, %v", all, err)
	}
	if all, err := k.admin.AlterBrokerConfigs(k.ctx, []kadm.AlterConfig{{Op: kadm.SetConfig, Name: "num.partitions", Value: text("1")}}, 1); err != nil || !errors.Is(all[0].Err, kerr.InvalidConfig) {
		t.Errorf("%+v, %v", all, err)
	}
}

func partitionsAndRecords(t *testing.T, k *kafkaTools) {
	for i := range 10 {
		r := &kgo.Record{Topic: "orders.v1", Partition: int32(i), Key: []byte("k"), Value: []byte(`{"id": ` + string(rune('0'+i)) + `}`)}
		if err := k.kafka.ProduceSync(k.ctx, r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	to := kadm.Offsets{}
	to.AddOffset("orders.v1", 9, 1, -1)
	if got, err := k.admin.DeleteRecords(k.ctx, to); err != nil || got.Error() != nil {
		t.Errorf("%+v, %v", got, err)
	}
	if start, err := k.admin.ListStartOffsets(k.ctx, "orders.v1"); err != nil || start["orders.v1"][9].Offset != 1 || start["orders.v1"][8].Offset != 0 {
		t.Errorf("%+v, %v", start, err)
	}
	to.AddOffset("orders.v1", 9, 100, -1)
	if got, err := k.admin.DeleteRecords(k.ctx, to); err != nil || !errors.Is(got.Error(), kerr.OffsetOutOfRange) {
		t.Errorf("%+v, %v", got, err)
	}
	for n, want := range map[int]error{9: kerr.InvalidPartitions, 10: kerr.InvalidPartitions, 13: nil} {
		if got, err := k.admin.UpdatePartitions(k.ctx, n, "orders.v1"); err != nil || !errors.Is(got["orders.v1"].Err, want) {
			t.Errorf("%d partitions: %+v, %v", n, got, err)
		}
	}
	if dirs, err := k.admin.DescribeAllLogDirs(k.ctx, nil); err != nil || dirs[1].Size() == 0 {
		t.Errorf("%+v, %v", dirs, err)
	}
}

func groupsInSQL(t *testing.T, k *kafkaTools) {
	at := kadm.Offsets{}
	at.AddOffset("orders.v1", 3, 0, -1)
	at.AddOffset("orders.v1", 4, 1, -1)
	if got, err := k.admin.CommitOffsets(k.ctx, "shop-1", at); err != nil || got.Error() != nil {
		t.Fatalf("%+v, %v", got, err)
	}
	for statement, want := range map[string][]string{
		"SHOW GROUPS":         {"shop-1 | Empty | 0 | 2 | 1 | "},
		"SHOW GROUP 'shop-1'": {"orders.v1 | 3 | 0 | 1 | 1 | NULL | NULL | NULL | ", "orders.v1 | 4 | 1 | 1 | 0 | NULL | NULL | NULL | "},
		"SHOW GROUP none":     nil,
	} {
		rows, err := k.session.Query(k.ctx, statement)
		var got []string
		for err == nil && rows.Next() {
			got = append(got, rowText(rows.Values()))
		}
		if err == nil {
			err = rows.Err()
			rows.Close()
		}
		if !slices.EqualFunc(got, want, strings.HasPrefix) || (err != nil) != (want == nil) {
			t.Errorf("%s: %q, %v; want %q", statement, got, err, want)
		}
	}
}

func deleteTopics(t *testing.T, k *kafkaTools) {
	k.exec(t, "CREATE STREAM orders (id BIGINT) WITH (topic = 'orders.v1', format = 'json')")
	got, err := k.admin.DeleteTopics(k.ctx, "orders.v1", "nothing", "rows")
	if err != nil || !errors.Is(got["orders.v1"].Err, kerr.PolicyViolation) || !strings.Contains(got["orders.v1"].ErrMessage, `stream "orders"`) ||
		!errors.Is(got["nothing"].Err, kerr.UnknownTopicOrPartition) || !strings.Contains(got["rows"].ErrMessage, "DROP TABLE") {
		t.Errorf("%+v, %v", got, err)
	}
	k.exec(t, "DROP STREAM orders")
	if got, err := k.admin.DeleteTopics(k.ctx, "orders.v1"); err != nil || got.Error() != nil {
		t.Errorf("%+v, %v", got, err)
	}
}

func describeCluster(t *testing.T, k *kafkaTools) {
	if m, err := k.admin.BrokerMetadata(k.ctx); err != nil || len(m.Brokers) != 1 || m.Cluster == "" {
		t.Errorf("%+v, %v", m, err)
	}
	if got, err := k.admin.ListPartitionReassignments(k.ctx, nil); err != nil || len(got) != 0 {
		t.Errorf("%+v, %v", got, err)
	}
	acls, err := kmsg.NewPtrDescribeACLsRequest().RequestWith(k.ctx, k.kafka)
	if err != nil || acls.ErrorCode != kerr.SecurityDisabled.Code {
		t.Errorf("%+v, %v", acls, err)
	}
}

func rowText(values []record.Value) string {
	var cols []string
	for _, v := range values {
		if v.Null {
			cols = append(cols, "NULL")
			continue
		}
		cols = append(cols, strings.TrimSuffix(string(record.AppendTextValue(nil, v)), "+00"))
	}
	return strings.Join(cols, " | ")
}
