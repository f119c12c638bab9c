// Sends 300 records with each of three libraries to the port in argv[2], under a service name as in a container network.
const dns = require("node:dns");
const lookup = dns.lookup;
dns.lookup = (_name, ...rest) => lookup("127.0.0.1", ...rest);

const { Client } = require("@elastic/elasticsearch");
const pino = require("pino");
const loki = require("pino-loki");

const node = `http://millrace-service:${process.argv[2]}`;
const records = Array.from({ length: 300 }, (_, n) => ({ n, text: `línea "${n}"`, user: { id: n % 7 } }));

async function main() {
  // The padding exceeds the size limit of the console's forms.
  const response = await fetch(`${node}/ingest/fetched`, { method: "POST", body: JSON.stringify(records.map((r) => ({ ...r, padding: "x".repeat(8000) }))) });
  if (!response.ok) throw new Error(await response.text());

  const client = new Client({ node, sniffOnStart: true, compression: true });
  const error = await new Promise((resolve) => client.diagnostic.once("sniff", resolve));
  if (error) throw error;
  await client.index({ index: "indexed", document: records[0] });
  await client.helpers.bulk({ datasource: records.slice(1), flushBytes: 4000, refreshOnCompletion: true, onDocument: () => ({ index: { _index: "indexed" } }) });
  await client.close();

  const stream = (loki.pinoLoki ?? loki)({ host: node, labels: { job: "shop" }, interval: 0.1 });
  const logger = pino(stream);
  for (const record of records) logger[record.n % 2 ? "info" : "error"](record, "sold");
  stream.end();
}

main();
