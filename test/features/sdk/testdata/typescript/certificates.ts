// Connects to a node with a private CA. The arguments are its URL, and that of a server with a certificate for another host.
import assert from "node:assert/strict";

import { Client, work } from "millrace";

const [url, otherHost] = process.argv.slice(2);
const connect = (urls, caFile, options = {}) => new Client(urls, { user: "admin", password: "secret", caFile, retryFor: 1_800_000, ...options }); // a retry would outlast the test

const [db, note] = [connect(url, "certs/ca.crt"), { text: "é".repeat(1_000_000) }];
await db.execute("CREATE STREAM notes (text TEXT)");
await db.send("notes", [note]);
assert.deepEqual((await db.query("SELECT * FROM notes")).rows, [note]);
await assert.rejects(db.query("SELECT * FROM absent"), { code: "42P01" });

const stop = new AbortController();
const live = db.live({ all: "notes" }, { signal: stop.signal });
assert.deepEqual((await live.next()).value.rows.all, [note]);
await db.send("notes", [{ text: "b" }]);
assert.equal((await live.next()).value.rows.all.length, 2);
const quiet = live.next();
stop.abort();
assert.ok((await quiet).done);
for await (const update of db.subscribe({ all: "notes" })) if (update.reset) break; // an open connection would keep the program from ending

await db.execute("CREATE STREAM idle (n INT)");
await db.execute("CREATE QUEUE jobs ON idle");
await assert.rejects(connect(url, "certs/ca.crt", { timeout: 200 }).execute("RECEIVE FROM jobs WAIT '20 seconds'"), { temporary: true });

const untrusted = { reason: "UNTRUSTED_CERTIFICATE", temporary: false, message: /caFile/ };
for (const client of [connect(url), connect(url, "other/ca.crt"), connect(otherHost, "certs/ca.crt"), connect([otherHost, url])]) {
  await assert.rejects(client.query("SELECT 1"), untrusted);
  await assert.rejects(client.send("notes", [note]), untrusted);
  await assert.rejects(client.live({ all: "notes" }).next(), untrusted);
  await assert.rejects(work(client, "jobs", () => []), untrusted);
}

const warnings = [];
const mixed = () => connect([otherHost, url], "certs/ca.crt", { onWarning: (message) => warnings.push(message) });
await mixed().execute("SELECT 1");
assert.match(warnings.join(), /is not trusted/);
for await (const update of mixed().subscribe({ all: "notes" })) if (update.reset) break;

assert.throws(() => connect(url, "absent.crt"), /absent.crt/);
assert.throws(() => connect(url, "certs/node.key"), /no PEM certificate/);
assert.throws(() => connect(url.replace("https", "http"), "certs/ca.crt"), /https/);
