import type { Change } from "@muon/muon/os";
import { useEffect, useState } from "react";
import { sockets } from "./clients.ts";
import { keepTrying } from "./keep_trying.ts";
import { checkLoginAfter } from "./use_user.ts";

/** Returns the values of a watch, in the order of their keys, and whether they are current. */
export function useRoom<T>(method: "messages" | "people", room: string) {
  const [state, setState] = useState({ values: [] as T[], isLive: false });
  useEffect(() => {
    async function watch(signal: AbortSignal) {
      let copy = new Map<string, T>();
      for await (const change of sockets[method]({ room }, { signal }) as AsyncIterable<Change<T>>) {
        if (change.type === "sync") copy = new Map(change.entries.map(({ key, value }) => [key, value]));
        else if (change.type === "set") copy.set(change.entry.key, change.entry.value);
        else copy.delete(change.key);
        setState({ values: [...copy.keys()].sort().map((key) => copy.get(key)!), isLive: true });
      }
    }
    return keepTrying(watch, (error) => {
      setState(({ values }) => ({ values, isLive: false }));
      checkLoginAfter(error);
    });
  }, [method, room]);
  return state;
}
