export { Client, type Result, type Sent, type Statement } from "./client.js";
export { Producer } from "./producer.js";
export type { Change, Snapshot, SubscribeOptions, Update, View, Views } from "./subscription.js";
export { MillraceError, type Options } from "./transport.js";
export type { Column, Input, Row } from "./values.js";
export { Postpone, Reject, work, type Handler, type Job } from "./worker.js";
