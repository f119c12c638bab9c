#!/usr/bin/env bash
# Spark from PyPI with Iceberg's runtime from Maven, for local mode. There is no server; use "install". Needs Java 17.
. "$(dirname "$0")/service.sh"

SPARK=4.0.1 ICEBERG=1.10.1
environment=$cache/$system/$SPARK

install() {
    maven "org.apache.iceberg:iceberg-spark-runtime-4.0_2.13:$ICEBERG" "org.apache.iceberg:iceberg-aws-bundle:$ICEBERG"
    [ -e "$environment/.done" ] && return
    python3 -m venv "$environment"
    "$environment/bin/pip" install -q --no-compile "pyspark==$SPARK"
    touch "$environment/.done"
}

programs() {
    echo "JAVA_HOME=$JAVA_HOME"
    echo "SPARK_PYTHON=$environment/bin/python"
    echo "SPARK_CLASSPATH=$(classpath)"
}

service "$@"
