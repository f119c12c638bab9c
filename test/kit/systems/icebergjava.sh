#!/usr/bin/env bash
# Iceberg's Java library from Maven, which reads the tables that sinks write. There is no server; use "install". Needs Java 17.
. "$(dirname "$0")/service.sh"

ICEBERG=1.10.1

install() { maven org.apache.iceberg:iceberg-{core,data,parquet,orc,aws,aws-bundle}:"$ICEBERG" org.apache.hadoop:hadoop-client-{api,runtime}:3.4.1; }

programs() {
    echo "JAVA_HOME=$JAVA_HOME"
    echo "ICEBERG_CLASSPATH=$(classpath)"
}

service "$@"
