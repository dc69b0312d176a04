/**
 * A store whose server has lost its standby.
 *
 * @module
 */

import memory from "../../../os/store/drivers/memory.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";

/** The store `fragile:`. It is in memory, and reports a risk. */
export const fragileStore = definePlugin({
  kind: "kv",
  name: "fragile",
  create(context) {
    context.dataRisks?.watch("", {
      part: "fragile-store",
      read: () => Promise.resolve(["it has no standby"]),
    });
    return memory.create(context);
  },
});
