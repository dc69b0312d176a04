import { createSocketClient } from "@muon/muon/browser/sockets";
import type { Change } from "@muon/muon/os";
import { useEffect, useState } from "react";
import type { Rooms } from "./rooms.ts";

const sockets = createSocketClient<Rooms>("rooms", { url: "/", routes: true, reconnect: true });

/** Returns the values of a watch, in the order of their keys. */
export function useRoom<T>(method: "messages" | "people", room: string, onError: (error: Error) => void) {
  const [values, setValues] = useState<T[]>([]);
  useEffect(() => {
    const socket = sockets[method]({ room });
    (async () => {
      let copy = new Map<string, T>();
      for await (const change of socket as AsyncIterable<Change<T>>) {
        if (change.type === "sync") copy = new Map(change.entries.map(({ key, value }) => [key, value]));
        else if (change.type === "set") copy.set(change.entry.key, change.entry.value);
        else copy.delete(change.key);
        setValues([...copy.keys()].sort().map((key) => copy.get(key)!));
      }
    })().catch((error) => error.status === "canceled" || onError(error));
    return socket.cancel;
  }, [method, room]);
  return values;
}
