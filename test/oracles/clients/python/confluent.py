"""Tries confluent-kafka, which is librdkafka."""
import sys
import uuid

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic

from serve import decoded, encoded, serve

BROKER = {"bootstrap.servers": sys.argv[1]}


def send(r):
    ending, failures = r.get("transaction"), []
    options = {"transactional.id": r["topic"]} if ending else {}
    producer = Producer({**BROKER, "compression.type": r.get("codec", "none"), "linger.ms": 20, **options})
    if ending:
        producer.init_transactions(30)
        producer.begin_transaction()
    for k in r["records"]:
        options = {"timestamp": k["timestamp"]} if "timestamp" in k else {}
        producer.produce(r["topic"], key=encoded(k.get("key")), value=encoded(k["value"]), headers=k.get("headers"),
                         on_delivery=lambda error, _: error and failures.append(error), **options)
    if producer.flush(40) or failures:
        raise KafkaException(*failures[:1] or ["not delivered in 40 s"])
    if ending:
        producer.commit_transaction(30) if ending == "commit" else producer.abort_transaction(30)


def read(r):
    consumer = Consumer({**BROKER, "group.id": str(uuid.uuid4()), "auto.offset.reset": "error", "enable.auto.commit": False,
                         "isolation.level": "read_committed" if r.get("committed") else "read_uncommitted"})
    start = 0
    if "time" in r:
        start = consumer.offsets_for_times([TopicPartition(r["topic"], 0, r["time"])], timeout=30)[0].offset
    consumer.assign([TopicPartition(r["topic"], 0, start)])
    records = []
    while len(records) < r["count"]:
        records += received(consumer.consume(r["count"] - len(records), timeout=0.5))
    consumer.close()
    return {"records": records, "from": start}


def received(messages):
    for m in messages:
        if m.error():
            raise KafkaException(m.error())
    return [{"offset": m.offset(), "timestamp": m.timestamp()[1], "key": decoded(m.key()), "value": decoded(m.value()),
             "headers": {name: value.decode() for name, value in m.headers() or []}} for m in messages]


def join(r, left):
    times = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 500}
    if r["protocol"] == "consumer":
        times = {"group.protocol": "consumer"}  # the broker has them
    consumer = Consumer({**BROKER, "group.id": r["group"], "auto.offset.reset": "earliest", "enable.auto.commit": False, **times})
    consumer.subscribe([r["topic"]])
    while not left.is_set():
        messages = consumer.consume(100, timeout=0.2)
        if not messages:
            continue
        records = received(messages)
        try:
            consumer.commit(asynchronous=False)
        except KafkaException:  # they come again, here or at another member
            continue
        yield records
    consumer.close()


admin = AdminClient(BROKER)


def done(futures):
    return [f.result(30) for f in futures.values()]


def create(r):
    done(admin.create_topics([NewTopic(r["topic"], r["partitions"], config=r.get("configs", {}))]))


def grow(r):
    done(admin.create_partitions([NewPartitions(r["topic"], r["partitions"])]))


def partitions(r):
    return {"partitions": len(admin.list_topics(r["topic"], timeout=30).topics[r["topic"]].partitions)}


def configure(r):
    entries = [ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET) for name, value in r["configs"].items()]
    done(admin.incremental_alter_configs([ConfigResource("topic", r["topic"], incremental_configs=entries)]))


def configs(r):
    found, = done(admin.describe_configs([ConfigResource("topic", r["topic"])]))
    return {"configs": {name: entry.value for name, entry in found.items()}}


def groups(r):
    return {"groups": [g.group_id for g in admin.list_consumer_groups().result(30).valid]}


def delete(r):
    done(admin.delete_topics([r["topic"]]))


serve({f.__name__: f for f in (send, read, create, grow, partitions, configure, configs, groups, delete)}, join)
