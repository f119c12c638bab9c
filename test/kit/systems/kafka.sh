#!/usr/bin/env bash
# Apache Kafka from Maven: one node, broker and controller, with transactions.
# A second listener, KAFKA_OAUTH, requires OAUTHBEARER with unsigned tokens. PROXY=HOST:PORT adds a third one on PROXIED_PORT, which advertises that address.
# Kafka's own tools: java -cp "$(cat $MILLRACE_SYSTEMS_CACHE/kafka/classpath)" org.apache.kafka.tools.TopicCommand --help
. "$(dirname "$0")/service.sh"

VERSION=4.3.1

install() {
    maven "org.apache.kafka:kafka_2.13:$VERSION" "org.apache.kafka:kafka-tools:$VERSION" org.apache.logging.log4j:log4j-slf4j-impl:2.25.4
}

programs() { echo "KAFKA_CLASSPATH=$(classpath)"; }

start() {
    local broker controller oauth java
    broker=$(port "${PORT:-}") controller=$(port) oauth=$(port)
    cat > "$dir/server.properties" <<EOT
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:$controller
listeners=PLAINTEXT://127.0.0.1:$broker,CONTROLLER://127.0.0.1:$controller,OAUTH://127.0.0.1:$oauth${PROXY:+,PROXIED://127.0.0.1:$PROXIED_PORT}
advertised.listeners=PLAINTEXT://127.0.0.1:$broker,OAUTH://127.0.0.1:$oauth${PROXY:+,PROXIED://$PROXY}
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,OAUTH:SASL_PLAINTEXT,PROXIED:PLAINTEXT
listener.name.oauth.sasl.enabled.mechanisms=OAUTHBEARER
listener.name.oauth.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker";
listener.name.oauth.oauthbearer.connections.max.reauth.ms=3600000
log.dirs=$dir/data
num.partitions=4
offsets.topic.replication.factor=1
offsets.topic.num.partitions=4
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
share.coordinator.state.topic.num.partitions=4
group.share.min.record.lock.duration.ms=1000
group.share.min.heartbeat.interval.ms=500
transaction.state.log.num.partitions=4
group.initial.rebalance.delay.ms=0
EOT
    cat > "$dir/log4j2.xml" <<'EOT'
<Configuration status="ERROR">
  <Appenders><Console name="out"><PatternLayout pattern="%d %p %m (%c)%n"/></Console></Appenders>
  <Loggers><Root level="INFO"><AppenderRef ref="out"/></Root></Loggers>
</Configuration>
EOT
    java=(java -Xmx512m -XX:TieredStopAtLevel=1 -Djava.awt.headless=true "-Dlog4j2.configurationFile=$dir/log4j2.xml" -cp "$(classpath)")
    [ -d "$dir/data" ] || "${java[@]}" kafka.tools.StorageTool format --ignore-formatted -t TWlsbHJhY2VQZWVyMDAwMA -c "$dir/server.properties"
    run "${java[@]}" kafka.Kafka "$dir/server.properties"
    await logged 'Kafka Server started'
    url KAFKA_BOOTSTRAP "127.0.0.1:$broker"
    url KAFKA_OAUTH "127.0.0.1:$oauth"
}

service "$@"
