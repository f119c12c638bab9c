import { useEffect, useState } from "react";

import type { Client } from "./client.js";
import type { RowsOf, Snapshot, Views } from "./subscription.js";
import { encode } from "./values.js";

/** rows is undefined until the first snapshot. While error is set, the rows are not being updated. */
export type Live<T> = Partial<Snapshot<T>> & { error?: Error };

/** Renders a component whenever some views have changed, with all of them at one tick. The client must outlive a render, but views need not. */
export function useViews<R, V extends Views<R>>(client: Client<R>, views: V): Live<RowsOf<R, V>> {
  const key = encode(views);
  const [state, setState] = useState<{ client: Client<R>; key: string; live: Live<RowsOf<R, V>> }>();
  useEffect(() => {
    const stop = new AbortController();
    let live: Live<RowsOf<R, V>> = {};
    const show = (change: typeof live): void => {
      if (!stop.signal.aborted) setState({ client, key, live: (live = { ...live, ...change }) });
    };
    const onStatus = (error?: Error): void => show({ error });
    const follow = async (): Promise<void> => {
      for await (const snapshot of client.live(views, { signal: stop.signal, onStatus })) show(snapshot);
    };
    follow().catch(onStatus);
    return () => stop.abort();
  }, [client, key]);
  return state?.client === client && state.key === key ? state.live : {}; // never the rows of earlier arguments
}
