"""Is faults.py with the asyncio client."""

import asyncio
import sys

from millrace import AsyncClient, AsyncProducer, AsyncWorker


async def copy(job):
    return [("INSERT INTO done VALUES ($1)", [job.row["id"]])]


async def main():
    sent = 0
    async with AsyncClient(sys.argv[1:]) as db, asyncio.TaskGroup() as tasks, AsyncProducer(db, "events") as producer:
        worker = AsyncWorker(db, "jobs", copy, concurrency=2)
        tasks.create_task(worker.run())
        async for snapshot in db.live({"total": "total", "parts": "parts", "done": "done", "stop": "stop"}):
            rows = snapshot.rows
            (total,) = rows["total"]
            assert sent >= total["n"] == sum(part["n"] for part in rows["parts"]) >= len(rows["done"]), (sent, rows["total"], rows["parts"])
            if rows["stop"] and len(rows["done"]) == sent:
                break
            while not rows["stop"] and sent < len(rows["done"]) + 20:
                await producer.send({"id": sent})
                sent += 1
        worker.stop()
    print(sent)


asyncio.run(main())
