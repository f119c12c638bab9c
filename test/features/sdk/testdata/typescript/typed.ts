// The generated types reach the results, and reject mistakes. This file is only compiled.
import { Client, Producer, work } from "millrace";
import { useViews } from "millrace/react";

import type { Relations, TasksRow } from "./rows.js";

const db = new Client<Relations>();
const { rows } = useViews(db, { sum: "total", item: { name: "shop.items", where: { id: 1 } } });
export const values: [bigint | null, bigint, string | null] | undefined = rows && [rows.sum[0].n, rows.item[0].id, rows.item[0].price];
await new Producer(db, "shop.items").send({ id: 1, at: new Date() });
await work<TasksRow>(db, "chores", async ({ row }) => console.log(row.kind?.length));
await work(db, "chores", async ({ attempt }) => [["SELECT $1", [attempt]]]);

// @ts-expect-error: the view has no such column
console.log(rows?.sum[0].id);
// @ts-expect-error: there is no such view
db.live({ sum: "totals" });
// @ts-expect-error: the column has another type
await db.send("events", [{ id: true }]);
