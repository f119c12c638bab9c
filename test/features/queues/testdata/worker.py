"""Answers each record as its value says, and prints the deliveries. Arguments: broker, topic and group, number of deliveries."""

import sys

from confluent_kafka import AcknowledgeType, ShareConsumer

broker, name, count = sys.argv[1:]
consumer = ShareConsumer({"bootstrap.servers": broker, "group.id": name, "share.acknowledgement.mode": "explicit"})
consumer.subscribe([name])
seen = []
while len(seen) < int(count):
    for message in consumer.poll(0.2):
        assert not message.error(), message.error()
        value = message.value().decode()
        seen.append(f"{value}/{message.delivery_count()}")
        consumer.acknowledge(message, AcknowledgeType[value])
    failures = consumer.commit_sync()
    assert not any(failures.values()), failures
consumer.close()
print(*sorted(seen))
