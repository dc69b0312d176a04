/**
 * What happens to a key that the encoder of a protobuf message would drop, although the `.proto` file has that name.
 *
 * @module
 */

import { applies, type HasEdition } from "../model/edition.ts";
import type { Logger } from "../system/log.ts";
import type { OnDroppedKey } from "./codec.ts";

const warnings = new WeakMap<Logger, OnDroppedKey>();

const refuse: OnDroppedKey = ({ type, key, write }) => {
  throw new TypeError(`the key "${key}" of ${type} would be dropped: write ${write}`);
};

/** Returns what refuses such keys for a service with the edition, and otherwise logs each of them once. */
export function onDroppedKey(writer: HasEdition | undefined, log: Logger): OnDroppedKey {
  if (applies("droppedKeys", writer)) return refuse;
  return warnings.get(log) ?? warnings.set(log, warningOnce(log)).get(log)!;
}

function warningOnce(log: Logger): OnDroppedKey {
  const logged = new Set<string>();
  return ({ type, key, write }) => {
    if (logged.has(`${type} ${key}`)) return;
    logged.add(`${type} ${key}`);
    log.warn("a field of a protobuf message is not sent, because its key is wrong", {
      type,
      found: key,
      write,
    });
  };
}
