import type { Change } from "@muon/muon/os";
import { useEffect, useState } from "react";
import { sockets } from "./clients.ts";
import { keepTrying } from "./keep_trying.ts";
import { checkLogin, checkLoginAfter } from "./use_user.ts";

type Item<T> = Change<T> | { type: "heartbeat" };

/** Passes on the items of a socket, and fails if they stay away. A browser may not notice that for minutes. */
async function* unlessSilent<T>(open: (signal: AbortSignal) => AsyncIterable<T>, signal: AbortSignal) {
  const silence = new AbortController();
  const wait = () => setTimeout(() => silence.abort(), 12_000);
  let timer = wait();
  try {
    for await (const item of open(AbortSignal.any([signal, silence.signal]))) {
      clearTimeout(timer);
      timer = wait();
      yield item;
    }
  } finally {
    clearTimeout(timer);
  }
}

/** Returns the values of a watch, in the order of their keys, and whether they are current. */
export function useRoom<T>(method: "messages" | "people", room: string) {
  const [state, setState] = useState({ values: [] as T[], isLive: false });
  useEffect(() => {
    const open = (signal: AbortSignal) => sockets[method]({ room }, { signal }) as AsyncIterable<Item<T>>;
    async function watch(signal: AbortSignal) {
      let copy = new Map<string, T>();
      for await (const change of unlessSilent(open, signal)) {
        if (change.type === "heartbeat") continue;
        if (change.type === "sync") checkLogin(); // A new socket has the newest cookie, which may be another user's.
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
