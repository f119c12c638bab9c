// Subscriptions to several views, which resume after failures.

import { backoff, parseError, type MillraceError, type Transport } from "./transport.js";
import { decode, encode, type Column, type Input, type Row } from "./values.js";

/** A relation of R by its name, or those of its rows in which some columns have given values. */
export type View<R> = { [N in keyof R & string]: N | { name: N; where?: Input<R[N]> } }[keyof R & string];

/** Views by their labels. */
export type Views<R> = Record<string, View<R>>;

/** The type of the rows of each label. */
export type RowsOf<R, V> = { [L in keyof V]: R[(V[L] extends { name: infer N } ? N : V[L]) & keyof R] };

/** A positive weight adds that many copies of the row, and a negative one removes them. */
export interface Change<T> {
  weight: number;
  row: T;
}

/** The changes of one tick. If reset is true, they replace all earlier rows. warning is set while a view is incomplete. */
export interface Update<T = Record<string, Row>> {
  tick: number;
  reset: boolean;
  changes: { [L in keyof T]: Change<T[L]>[] };
  warning?: string;
}

/** All rows at one tick, in no particular order. An array that has not changed keeps its identity. */
export interface Snapshot<T = Record<string, Row>> {
  tick: number;
  rows: { [L in keyof T]: T[L][] };
  warning?: string;
}

export interface SubscribeOptions {
  /** Ends the subscription. */
  signal?: AbortSignal;
  /** Receives the error when the subscription is interrupted, and undefined when it is connected. */
  onStatus?: (error?: MillraceError) => void;
}

type AnyViews = Record<string, string | { name: string; where?: object }>;

interface EventData {
  changes: (Change<Row> & { view: string })[];
  columns?: Record<string, Column[]>;
  warning?: string;
}

const silence = 35_000; // a node sends something about every 10 seconds

function pathOf(views: AnyViews, consistency?: string): string {
  const query = new URLSearchParams({ _numbers: "string" });
  if (consistency) query.set("_consistency", consistency);
  for (const [label, view] of Object.entries(views)) {
    const { name, where = {} } = typeof view === "string" ? { name: view } : view;
    if (/^_|\./.test(label) || Object.values(where).some((value) => value === null || value === undefined)) {
      throw new TypeError(`view "${label}": a label cannot have a dot or begin with an underscore, and a filter cannot be null or undefined`);
    }
    query.set(label, name);
    for (const [column, value] of Object.entries(where)) query.set(`${label}.${column}`, String(JSON.parse(encode(value))));
  }
  return `/subscribe?${query}`;
}

/** Yields the fields of each complete server-sent event. EventSource could neither send headers nor change nodes. */
async function* events(open: (signal: AbortSignal) => Promise<Response>, signal?: AbortSignal): AsyncGenerator<Record<string, string>> {
  const connection = new AbortController();
  const close = (): void => connection.abort();
  const patiently = <T>(step: Promise<T>): Promise<T> => {
    const timer = setTimeout(() => connection.abort(new Error("the node is silent")), silence);
    return step.finally(() => clearTimeout(timer));
  };
  signal?.throwIfAborted();
  signal?.addEventListener("abort", close);
  try {
    const reader = (await patiently(open(connection.signal))).body?.pipeThrough(new TextDecoderStream()).getReader();
    let fields: Record<string, string> = {};
    for (let partial = ""; ; ) {
      const lines = reader && (await patiently(reader.read())).value?.split("\n");
      if (!lines) throw new Error("the subscription has ended");
      lines[0] = partial + lines[0];
      partial = lines.pop() ?? "";
      for (const line of lines) {
        if (line) {
          const colon = line.indexOf(": ");
          fields[line.slice(0, colon)] = line.slice(colon + 2);
        } else {
          signal?.throwIfAborted();
          yield fields;
          fields = {};
        }
      }
    }
  } finally {
    signal?.removeEventListener("abort", close);
    close();
  }
}

function changesOf(data: EventData, columns: Record<string, Column[]>): Update["changes"] {
  const changes: Update["changes"] = Object.fromEntries(Object.keys(columns).map((label) => [label, []]));
  for (const { view, weight, row } of data.changes) changes[view].push({ weight, row });
  for (const [label, own] of Object.entries(changes)) decode(columns[label], own.map((change) => change.row));
  return changes;
}

export async function* updates(transport: Transport, views: AnyViews, after: number, options: SubscribeOptions): AsyncGenerator<Update, void> {
  const path = pathOf(views, transport.options.consistency);
  let columns: EventData["columns"];
  for (let attempt = 0; ; await backoff(attempt++)) {
    const [headers, node] = [await transport.headers(), transport.node];
    let established = false;
    try {
      for await (const event of events((signal) => transport.request(node, `${path}&_after=${after}`, { headers, signal }), options.signal)) {
        if (event.event === "error") throw parseError(0, event.data);
        if (!established) options.onStatus?.();
        const reset = after === 0;
        [established, attempt, after] = [true, 0, Number(event.id ?? 0)]; // a reset has no id
        if (after === 0 || !event.data) continue;
        const data: EventData = JSON.parse(event.data);
        if (!reset && columns && data.columns && encode(columns) !== encode(data.columns)) {
          after = 0; // removals would not match the earlier rows
          break;
        }
        columns = data.columns ?? columns ?? {};
        yield { tick: after, reset, changes: changesOf(data, columns), warning: data.warning };
      }
    } catch (cause) {
      if (options.signal?.aborted) return;
      const error = transport.failed(node, cause);
      if (!error.temporary && !established) throw error;
      // An expired token only needs a new connection. After a change of policies, the visible rows may differ.
      if (!error.temporary && !error.code.startsWith("28")) after = 0;
      if (options.onStatus) options.onStatus(error);
      else transport.warn(`subscribing again: ${error.message}`);
    }
  }
}

export async function* snapshots(source: AsyncIterable<Update>): AsyncGenerator<Snapshot, void> {
  const bags: Record<string, Map<string, Change<Row>>> = {};
  const rows: Snapshot["rows"] = {};
  for await (const { tick, reset, changes, warning } of source) {
    for (const [label, own] of Object.entries(changes)) {
      if (reset) bags[label] = new Map();
      else if (!own.length) continue;
      const bag = bags[label];
      for (const change of own) {
        const key = encode(change.row);
        const weight = change.weight + (bag.get(key)?.weight ?? 0);
        if (weight) bag.set(key, { weight, row: change.row });
        else bag.delete(key);
      }
      rows[label] = [...bag.values()].flatMap(({ weight, row }) => Array<Row>(weight).fill(row));
    }
    yield { tick, rows: { ...rows }, warning };
  }
}
