/**
 * Decides what happens when the encoder of a protobuf message would drop a key because it is spelled as in the `.proto`
 * file, and not as in the generated type.
 *
 * @module
 */

import { applies, type HasEdition } from "../model/edition.ts";
import type { Logger } from "../system/log.ts";
import type { OnDroppedKey } from "./codec.ts";

const warnersByLogger = new WeakMap<Logger, OnDroppedKey>();

const throwForDroppedKey: OnDroppedKey = ({ type, key, write }) => {
  throw new TypeError(`the key "${key}" of ${type} would be dropped: write ${write}`);
};

/**
 * Returns the handler for dropped keys. If the service's edition requires it, the handler throws. Otherwise it logs a
 * warning once for each key.
 */
export function onDroppedKey(writer: HasEdition | undefined, log: Logger): OnDroppedKey {
  if (applies("droppedKeys", writer)) return throwForDroppedKey;
  return warnersByLogger.get(log) ?? warnersByLogger.set(log, createOnceWarner(log)).get(log)!;
}

function createOnceWarner(log: Logger): OnDroppedKey {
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
