// Checks long timeouts, collections and the size of batches. The arguments are a node's URL, and that of a proxy which accepts 1 MiB.
import assert from "node:assert/strict";

import { Client, Producer } from "millrace";

const [url, proxy] = process.argv.slice(2);
const db = new Client(url);

await db.execute("CREATE STREAM collections (doc JSONB)");
await db.send("collections", [{ doc: new Map([["a", new Set([1n, 2n])]]) }]);
assert.deepEqual((await db.query("SELECT doc FROM collections")).rows, [{ doc: { a: [1, 2] } }]);

await db.execute("CREATE STREAM proxied (n INT, text TEXT) WITH (partitions = 1)");
const producer = new Producer(new Client(proxy), "proxied");
const records = Array.from({ length: 10_000 }, (_, n) => ({ n, text: "é".repeat([7, 8].includes(n % 2500) ? 450_000 : 150) }));
for (const record of records) await producer.send(record);
await Promise.all(records.map((record) => producer.send(record)));
await producer.flush();
const stored = (await db.query("SELECT n FROM proxied ORDER BY _offset")).rows;
assert.deepEqual(stored, [...records, ...records].map(({ n }) => ({ n })));

// This shortens the five minutes for which fetch waits for a response.
const dispatcher = Symbol.for("undici.globalDispatcher.2");
globalThis[dispatcher] = new globalThis[dispatcher].constructor({ headersTimeout: 1 });
const sleep = (timeout: number): Promise<unknown> => new Client(url, { timeout }).execute("SELECT pg_sleep(3)");
await Promise.all([assert.rejects(sleep(300_000), { code: "08006" }), sleep(900_000), sleep(2 ** 31), sleep(Infinity)]);
await assert.rejects(new Client(url, { timeout: 900_000 }).query("SELECT * FROM absent"), { code: "42P01" });
