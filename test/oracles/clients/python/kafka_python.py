"""Tries kafka-python."""
import sys

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import ConfigResource
from kafka.errors import KafkaError

from serve import decoded, encoded, serve

BROKER = {"bootstrap_servers": sys.argv[1]}


def send(r):
    ending = r.get("transaction")
    codec = r.get("codec", "none")
    options = {"transactional_id": r["topic"]} if ending else {}
    producer = KafkaProducer(**BROKER, acks="all", linger_ms=20, compression_type=None if codec == "none" else codec, **options)
    try:
        if ending:
            producer.init_transactions()
            producer.begin_transaction()
        sent = [producer.send(r["topic"], key=encoded(k.get("key")), value=encoded(k["value"]), timestamp_ms=k.get("timestamp"),
                              headers=[(name, value.encode()) for name, value in k.get("headers", {}).items()]) for k in r["records"]]
        for future in sent:
            future.get(30)
        if ending:
            producer.commit_transaction() if ending == "commit" else producer.abort_transaction()
    finally:
        producer.close()


def read(r):
    consumer = KafkaConsumer(**BROKER, isolation_level="read_committed" if r.get("committed") else "read_uncommitted")
    partition = TopicPartition(r["topic"], 0)
    consumer.assign([partition])
    consumer.seek_to_beginning()
    start = 0
    if "time" in r:
        found = consumer.offsets_for_times({partition: r["time"]})[partition]
        start = found and found.offset
        if found:
            consumer.seek(partition, start)
    records = []
    while len(records) < r["count"]:
        for batch in consumer.poll(timeout_ms=500).values():
            records += map(received, batch)
    consumer.close()
    return {"records": records, "from": start}


def received(m):
    return {"offset": m.offset, "timestamp": m.timestamp, "key": decoded(m.key), "value": decoded(m.value),
            "headers": {name: value.decode() for name, value in m.headers}}


def join(r, left):
    consumer = KafkaConsumer(r["topic"], **BROKER, group_id=r["group"], auto_offset_reset="earliest", enable_auto_commit=False,
                             session_timeout_ms=6000, heartbeat_interval_ms=500)
    while not left.is_set():
        batches = consumer.poll(timeout_ms=200)
        if not batches:
            continue
        try:
            consumer.commit()
        except KafkaError:  # they come again, here or at another member
            continue
        yield [received(m) for batch in batches.values() for m in batch]
    consumer.close()


admin = None


def administrator():
    global admin
    admin = admin or KafkaAdminClient(**BROKER)
    return admin


def create(r):
    administrator().create_topics({r["topic"]: {"num_partitions": r["partitions"], "configs": r.get("configs", {})}})


def grow(r):
    administrator().create_partitions({r["topic"]: r["partitions"]})


def partitions(r):
    return {"partitions": len(administrator().describe_topics([r["topic"]])[0]["partitions"])}


def configure(r):
    administrator().alter_configs([ConfigResource("topic", r["topic"], r["configs"])])


def configs(r):
    found = administrator().describe_configs([ConfigResource("topic", r["topic"])], config_filter="all")["topic"][r["topic"]]
    return {"configs": {name: entry["value"] for name, entry in found.items()}}


def groups(r):
    return {"groups": [g["group_id"] for g in administrator().list_groups()]}


def delete(r):
    administrator().delete_topics([r["topic"]])


serve({f.__name__: f for f in (send, read, create, grow, partitions, configure, configs, groups, delete)}, join)
