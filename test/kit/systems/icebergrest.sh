#!/usr/bin/env bash
# Iceberg's reference REST catalog from Maven. It keeps tables in WAREHOUSE (s3://bucket/directory) on the server of s3.sh at S3_URL. Needs Java 17.
. "$(dirname "$0")/service.sh"

ICEBERG=1.10.1

install() {
    maven "org.apache.iceberg:iceberg-core:$ICEBERG" "org.apache.iceberg:iceberg-core:$ICEBERG:tests" "org.apache.iceberg:iceberg-aws:$ICEBERG" \
        "org.apache.iceberg:iceberg-aws-bundle:$ICEBERG" org.eclipse.jetty:jetty-servlet:11.0.26 org.xerial:sqlite-jdbc:3.50.3.0 \
        org.apache.hadoop:hadoop-client-api:3.4.1
}

start() {
    local http
    http=$(port "${PORT:-}")
    run env AWS_EC2_METADATA_DISABLED=true java -Xmx256m -XX:TieredStopAtLevel=1 -cp "$(classpath)" "$here/$system/Catalog.java" "$http" \
        "uri=jdbc:sqlite:$dir/catalog.db" clients=1 "warehouse=${WAREHOUSE:?}" io-impl=org.apache.iceberg.aws.s3.S3FileIO "s3.endpoint=${S3_URL:?}" \
        s3.path-style-access=true s3.access-key-id=peers s3.secret-access-key=peers-secret client.region=us-east-1
    await curl -fsS "http://127.0.0.1:$http/v1/config"
    url CATALOG_URL "http://127.0.0.1:$http"
}

service "$@"
