/**
 * The replacement for the stores that need a process, in the package's build for the edge. See `tools/build/edge.ts`.
 *
 * @module
 */

import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import { NO_STORE_ON_EDGE_MESSAGE } from "../kv.ts";

/** A plugin that always throws, with a message that says which stores to choose instead. */
export default definePlugin({
  kind: "kv",
  name: "absent",
  namespaces: true,
  create(): never {
    throw new TypeError(
      NO_STORE_ON_EDGE_MESSAGE,
    );
  },
});
