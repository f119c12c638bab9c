"""Runs Spark SQL in local mode. The arguments are NAME=value settings. Each line of the input is a JSON request, and each line of the output is its answer."""

import json
import os
import sys

# The JVM inherits the standard output, so the answers get a descriptor of their own.
answers = os.fdopen(os.dup(1), "w")
os.dup2(2, 1)
os.environ["SPARK_LOCAL_IP"] = "127.0.0.1"

from pyspark.sql import SparkSession

settings = {
    "spark.ui.enabled": "false",
    "spark.ui.showConsoleProgress": "false",
    "spark.driver.host": "127.0.0.1",
    "spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1",
    "spark.log.level": "OFF",
    "spark.sql.shuffle.partitions": "1",
    "spark.sql.session.timeZone": "UTC",
    "spark.sql.extensions": "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
    "spark.sql.catalog.lake": "org.apache.iceberg.spark.SparkCatalog",
    "spark.sql.catalog.lake.cache-enabled": "false",
}
settings.update(argument.split("=", 1) for argument in sys.argv[1:])
spark = SparkSession.builder.master("local[1]").config(map=settings).getOrCreate()

for line in sys.stdin:
    try:
        answer = {"rows": [[str(value) for value in row] for row in spark.sql(json.loads(line)["query"]).collect()]}
    except Exception as error:
        answer = {"error": str(error)[:2000]}
    print(json.dumps(answer), file=answers, flush=True)
spark.stop()
