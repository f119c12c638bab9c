"""Sends, processes and follows events until the table stop has a row, and prints their number."""

import os
import sys
import threading
import traceback

from millrace import Client, Producer, Worker

db = Client(sys.argv[1:])
worker = Worker(db, "jobs", lambda job: [("INSERT INTO done VALUES ($1)", [job.row["id"]])], concurrency=2)


def crash(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


threading.excepthook = crash
threading.Thread(target=worker.run).start()
sent = 0
try:
    with Producer(db, "events") as producer:
        for snapshot in db.live({"total": "total", "parts": "parts", "done": "done", "stop": "stop"}):
            rows = snapshot.rows
            (total,) = rows["total"]
            assert sent >= total["n"] == sum(part["n"] for part in rows["parts"]) >= len(rows["done"]), (sent, rows["total"], rows["parts"])
            if rows["stop"] and len(rows["done"]) == sent:
                break
            while not rows["stop"] and sent < len(rows["done"]) + 20:
                producer.send({"id": sent})
                sent += 1
finally:
    worker.stop()
print(sent)
