// Runs faults.ts in a browser, while a component shows the same views.
import { Client } from "millrace";
import { useViews } from "millrace/react";
import { createElement, StrictMode } from "react";
import { createRoot } from "react-dom/client";

import { run } from "./faults.js";

const urls = location.hash.slice(1).split(",");
const [db, main] = [new Client(urls), document.querySelector("main")];
const root = createRoot(main);
let [interrupted, wrong] = [false, false];

function Totals({ part }) {
  const { rows, error } = useViews(db, { total: "total", one: { name: "parts", where: { part } } });
  interrupted ||= !!error;
  if (!rows || error) return "waiting";
  wrong ||= rows.one.some((row) => row.part !== part || row.n !== (rows.total[0].n + 4n - part) / 5n);
  return `${rows.total[0].n} ${rows.one[0]?.part}`;
}

const show = (part) => root.render(createElement(StrictMode, null, createElement(Totals, { part })));

async function shows(text) {
  while (main.textContent !== text) await new Promise((changed) => new MutationObserver(changed).observe(main, { subtree: true, characterData: true }));
}

async function test() {
  show(0n);
  const sent = await run(urls);
  await shows(`${sent} 0`);
  show(1n);
  await shows(`${sent} 1`);
  return interrupted && !wrong ? sent : `interrupted: ${interrupted}, wrong: ${wrong}`;
}

await fetch("/result", { method: "POST", body: await test().catch(String) });
