#!/usr/bin/env bash
# gRPC for Java, and protoc with its plugin, from Maven. There is no server; use "install".
. "$(dirname "$0")/service.sh"

GRPC=1.85.1
PROTOBUF=4.36.2
platform=linux-$(uname -m | sed s/aarch64/aarch_64/)

install() {
    maven io.grpc:grpc-{netty-shaded,protobuf,stub}:"$GRPC" com.google.protobuf:protobuf-java:"$PROTOBUF"
    for tool in "com.google.protobuf:protoc:$PROTOBUF" "io.grpc:protoc-gen-grpc-java:$GRPC"; do
        [ -x "$(executable "${tool#*:}")" ] && continue
        flock "$cache/m2.lock" mvn -q -B -Dmaven.repo.local="$cache/m2" dependency:copy -Dartifact="$tool:exe:$platform" -DoutputDirectory="$cache/$system"
        chmod +x "$(executable "${tool#*:}")"
    done
}

# executable ARTIFACT:VERSION
executable() { echo "$cache/$system/${1/:/-}-$platform.exe"; }

programs() {
    echo "GRPC_CLASSPATH=$(classpath)"
    echo "PROTOC=$(executable "protoc:$PROTOBUF")"
    echo "PROTOC_PLUGIN=$(executable "protoc-gen-grpc-java:$GRPC")"
}

service "$@"
