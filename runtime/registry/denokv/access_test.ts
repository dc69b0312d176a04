import assert from "node:assert/strict";
import { test } from "node:test";
import { createVirtualSystem, VirtualClock } from "../../../testing.ts";
import { SILENT } from "../../base/log/log.ts";
import { KvAccess } from "./access.ts";

test("an error of the disk lets the default file be opened again, while other processes may still hold deleted files", async () => {
  for (
    const [isDefault, lasts, expected] of [[true, 1_500, "done"], [true, 5_000, "unavailable"], [
      false,
      1,
      "unavailable",
    ]]
  ) {
    const clock = new VirtualClock();
    const end = clock.now() + lasts;
    const access = new KvAccess({
      system: createVirtualSystem({ clock }),
      address: "registry.db",
      timeout: 10_000,
      log: SILENT,
      open: () => Promise.resolve({ isBroken: clock.now() < end, close() {} }),
      identify: isDefault ? () => Promise.resolve([]) : undefined,
    });
    const result = access.run(
      "be read",
      ({ isBroken }) => isBroken ? Promise.reject(new Error("disk I/O error")) : "done",
    ).catch(({ status }) => status);
    await clock.advance(10_000);
    assert.equal(await result, expected);
    await access.close();
  }
});
