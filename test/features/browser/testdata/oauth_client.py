"""Produces with librdkafka's own OIDC login until its first token has expired, and prints the number of acknowledged records."""

import sys

from confluent_kafka import Producer

broker, issuer = sys.argv[1:]
producer = Producer(
    {
        "bootstrap.servers": broker,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "OAUTHBEARER",
        "sasl.oauthbearer.method": "oidc",
        "sasl.oauthbearer.client.id": "service",
        "sasl.oauthbearer.client.secret": "service-secret",
        "sasl.oauthbearer.token.endpoint.url": issuer + "/token",
        "enable.idempotence": True,
    }
)
errors = []
for _ in range(12):
    producer.produce("events", b"{}", on_delivery=lambda error, _: errors.append(error))
    producer.flush(30)
    producer.poll(1)
print(errors.count(None), "acknowledged")
