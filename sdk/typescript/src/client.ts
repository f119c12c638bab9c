// Statements and appends.

import { snapshots, updates, type RowsOf, type Snapshot, type SubscribeOptions, type Update, type Views } from "./subscription.js";
import { Transport, type Options } from "./transport.js";
import { decode, encode, hex, type Column, type Input, type Row } from "./values.js";

/** A statement, and the values of $1, $2 and so on. */
export type Statement = [sql: string, params?: unknown[]];

/** The rows of a statement, and its command tag, such as "UPDATE 2". */
export interface Result<T = Row> {
  columns: Column[];
  rows: T[];
  tag: string;
}

/** The number of stored records, and how many of them did not match the stream's columns. */
export interface Sent {
  records: number;
  deadLetters: number;
}

interface SQLResponse extends Result {
  notices?: { code: string; message: string }[];
  results: SQLResponse[];
}

interface IngestResponse {
  records: number;
  unread_records?: number;
  unread?: { error: string }[];
  notes?: string[];
  undeclared_fields?: string[];
  created?: boolean;
}

const maxWarned = 1000;

/** A connection to a cluster. It reads its own writes, also after moving to another node. R is the Relations of `millrace types`. */
export class Client<R = Record<string, Row>> {
  readonly #transport: Transport;
  readonly #warned = new Set<string>(); // about undeclared fields
  #tick = 0;

  /** urls are the HTTP addresses of nodes. */
  constructor(urls: string | string[] = "http://127.0.0.1:7080", options: Options = {}) {
    this.#transport = new Transport([urls].flat(), options);
  }

  /** Runs a read-only statement, which is repeated after any temporary error. */
  async query<T = Row>(query: string, params: unknown[] = []): Promise<Result<T>> {
    return this.#result(await this.#sql({ query, params, read_only: true }, true));
  }

  /** Runs any statement. Unless it is idempotent, it is repeated only if it has certainly had no effect. */
  async execute<T = Row>(query: string, params: unknown[] = [], { idempotent = false } = {}): Promise<Result<T>> {
    return this.#result(await this.#sql({ query, params }, idempotent));
  }

  /** Is execute for statements that commit together. */
  async transaction(statements: Statement[], { idempotent = false } = {}): Promise<Result[]> {
    const { results } = await this.#sql({ transaction: statements.map(([query, params]) => ({ query, params })) }, idempotent);
    return results.map((result) => this.#result(result));
  }

  /** Appends records, or lines of JSON, in one request, exactly once. With a key, a later call with the same records stores nothing. */
  async send<N extends keyof R & string>(stream: N, records: (Input<R[N]> | string)[], { key = "" } = {}): Promise<Sent> {
    if (!records.length) return { records: 0, deadLetters: 0 };
    const body = records.map((record) => (typeof record === "string" ? record : encode(record))).join("\n");
    const headers = {
      "Content-Type": "application/x-ndjson",
      "Idempotency-Key": encodeURIComponent(key) || hex(crypto.getRandomValues(new Uint8Array(16))), // randomUUID needs HTTPS
    };
    const response = await this.#post<IngestResponse>(`/ingest/${encodeURIComponent(stream)}?report=created`, body, headers, true);
    if (response.unread) this.warn(`${stream}: ${response.unread_records} record(s) became dead letters: ${response.unread[0].error}`);
    for (const note of response.notes ?? []) this.warn(`${stream}: ${note}`);
    if (response.created) this.warn(`${stream}: the stream did not exist, and was created`);
    for (const field of response.undeclared_fields ?? []) {
      const message = `${stream}: the field ${field} has no column, so queries do not see it`;
      if (!this.#warned.has(message)) this.warn(message);
      if (this.#warned.size < maxWarned) this.#warned.add(message);
    }
    return { records: response.records, deadLetters: response.unread_records ?? 0 };
  }

  /** Yields a snapshot of some views, and then the changes of each tick, once. With after, it resumes after that tick. */
  subscribe<V extends Views<R>>(views: V, options: SubscribeOptions & { after?: number } = {}): AsyncGenerator<Update<RowsOf<R, V>>, void> {
    return updates(this.#transport, views, options.after ?? 0, options) as AsyncGenerator<Update<RowsOf<R, V>>, void>;
  }

  /** Yields all rows of some views, at one tick, whenever they have changed. */
  live<V extends Views<R>>(views: V, options: SubscribeOptions = {}): AsyncGenerator<Snapshot<RowsOf<R, V>>, void> {
    return snapshots(updates(this.#transport, views, 0, options)) as AsyncGenerator<Snapshot<RowsOf<R, V>>, void>;
  }

  /** Passes a message to Options.onWarning. */
  warn(message: string): void {
    this.#transport.warn(message);
  }

  #sql(request: object, idempotent: boolean): Promise<SQLResponse> {
    const { consistency } = this.#transport.options;
    const body = encode({ ...request, numbers: "string", min_tick: this.#tick, ...(consistency && { consistency }) });
    return this.#post("/sql", body, { "Content-Type": "application/json" }, idempotent);
  }

  async #post<T>(path: string, body: string, headers: Record<string, string>, idempotent: boolean): Promise<T> {
    const response = await this.#transport.post<T & { tick?: number }>(path, body, headers, idempotent);
    this.#tick = Math.max(this.#tick, response.tick ?? 0);
    return response;
  }

  #result<T>({ columns, rows, tag, notices = [] }: SQLResponse): Result<T> {
    for (const { code, message } of notices) if (code.startsWith("01")) this.warn(message);
    decode(columns, rows);
    return { columns, rows: rows as T[], tag };
  }
}
