#!/bin/bash
# Builds and runs FlinkViews.java, which describes the input and the output. Needs a JDK and Maven.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
pom=$here/../../flink_pom.xml
cache=${PEERS_CACHE:-${TMPDIR:-/tmp}/millrace-peers}/flinkviews
mkdir -p "$cache"
if [ ! "$cache/classpath" -nt "$pom" ]; then
    cp "$pom" "$cache/pom.xml"
    mvn -q -B -f "$cache/pom.xml" dependency:build-classpath -Dmdep.outputFile="$cache/classpath" -Dmdep.regenerateFile >&2
fi
classpath=$cache:$(cat "$cache/classpath")
javac -nowarn -proc:none -d "$cache" -cp "$classpath" "$here/FlinkViews.java" >&2

# The compiler threads must stay alive, because their CPU time is subtracted.
exec java -XX:+UseParallelGC -Xms2g -Xmx4g -XX:-UseDynamicNumberOfCompilerThreads \
    --add-opens=java.base/java.{lang,util,time}=ALL-UNNAMED -cp "$classpath" FlinkViews
