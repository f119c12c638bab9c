"""Reads files and Iceberg tables with DuckDB or PyIceberg. Each line of the input is a JSON request, and each line of the output is its answer."""

import glob
import importlib.util
import json
import os
import sys

import duckdb

ADDRESS, KEY, SECRET = sys.argv[1:4]

db = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
for name in ("httpfs", "avro", "iceberg"):
    package = importlib.util.find_spec("duckdb_extension_" + name).submodule_search_locations[0]
    db.load_extension(glob.glob(os.path.join(package, "**", name + ".duckdb_extension"), recursive=True)[0])
db.execute(f"CREATE SECRET (TYPE s3, KEY_ID '{KEY}', SECRET '{SECRET}', ENDPOINT '{ADDRESS}', URL_STYLE 'path', USE_SSL false, REGION 'us-east-1')")
db.execute("SET enable_external_file_cache = false")


def with_pyiceberg(request):
    from pyiceberg.catalog.rest import RestCatalog
    from pyiceberg.table import StaticTable

    properties = {"s3.endpoint": "http://" + ADDRESS, "s3.access-key-id": KEY, "s3.secret-access-key": SECRET, "s3.region": "us-east-1"}
    if request.get("catalog"):
        table = RestCatalog("test", uri=request["catalog"], **properties).load_table(request["table"])
    else:
        table = StaticTable.from_metadata(request["table"], properties)
    return table.scan(row_filter=request["filter"] or "true").to_arrow()


for line in sys.stdin:
    request = json.loads(line)
    try:
        if request.get("table"):
            db.register("scanned", with_pyiceberg(request))
        answer = {"rows": db.execute(request["query"]).fetchall()}
    except Exception as error:
        answer = {"error": f"{type(error).__name__}: {error}"}
    print(json.dumps(answer), flush=True)
