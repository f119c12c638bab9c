// Conversions between JavaScript's values and the JSON of the HTTP API.

export type Row = Record<string, unknown>;

/** Some columns of a row, as they can be sent. */
export type Input<T> = { [C in keyof T]?: Loose<T[C]> };
type Loose<V> = V extends bigint ? bigint | number : V extends string ? string | Date : V;

export interface Column {
  name: string;
  type: string;
}

type Parser = (text: string) => unknown;

const parsers = new Map<string, Parser>([
  ["bigint", BigInt],
  ["real", Number],
  ["double precision", Number],
  ["bytea", (text) => Uint8Array.from(text.slice(2).match(/../g) ?? [], (pair) => parseInt(pair, 16))],
]);

function parse(parser: Parser, value: unknown): unknown {
  if (Array.isArray(value)) return value.map((element) => parse(parser, element));
  return typeof value === "string" ? parser(value) : value;
}

/** Converts the values of rows in place. */
export function decode(columns: Column[], rows: Row[]): void {
  for (const { name, type } of columns) {
    const parser = parsers.get(type.replace("[]", ""));
    if (parser) for (const row of rows) row[name] = parse(parser, row[name]);
  }
}

export function hex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

export function encode(value: unknown): string {
  return JSON.stringify(value, function (this: Row, key, converted: unknown) {
    const original = this[key]; // before toJSON, which makes an object of a Buffer and null of an invalid Date
    if (original instanceof Uint8Array) return "\\x" + hex(original);
    if (original instanceof Date) return original.toISOString();
    if (original instanceof Map) return Object.fromEntries(original); // JSON.stringify would make {} of these two
    if (original instanceof Set) return [...original];
    if (typeof original === "bigint") return Number.isSafeInteger(Number(original)) ? Number(original) : String(original);
    return typeof original === "number" && !Number.isFinite(original) ? String(original) : converted;
  });
}
