/** A node of the last release honours the logouts of a current process that shares its store. */
// test: once
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { connect, SILENT } from "../../mod.ts";
import { sessions } from "../../os/mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { lastRelease } from "../support/releases.ts";
import { bearer, statusOf } from "../support/worlds/auth_world.ts";
import { shopWith } from "../support/worlds/shortcuts.ts";

const { commit, folder, skip } = lastRelease();

test(`a node of ${commit} refuses the tokens of ended sessions`, { skip }, async (t) => {
  const load = (path) => import(pathToFileURL(join(folder, path)).href);
  const old = { ...await load("mod.ts"), ...await load("os/mod.ts") };
  const data = mkdtempSync(join(tmpdir(), "muon-sessions-"));
  t.after(() => rmSync(data, { recursive: true }));
  const options = {
    registry: "memory",
    broker: "memory",
    settings: { kv: `sqlite:${join(data, "kv.db")}` },
    log: SILENT,
  };
  await using node = old.createService(options).handle(
    shopWith({ kind: "server", interceptors: [old.allow("*")] }),
    {
      async *run(stays, { signal }) {
        yield 1;
        if (stays) await once(signal, "abort");
      },
    },
  );
  await node.start();
  await using mesh = await connect(options);
  const call = (token, stays) =>
    mesh.call("shop", "Shop.Run", stays, { ...bearer(token), address: node.address, timeout: Infinity });
  const status = (token) => statusOf(Array.fromAsync(call(token, false)));

  const logins = mesh.use(sessions);
  const [laptop, phone] = [await logins.start({ id: "ada" }), await logins.start({ id: "ada" })];
  const stream = call(laptop, true)[Symbol.asyncIterator]();
  await stream.next();
  await logins.end(await logins.extend(laptop));
  await until(async () => await status(laptop) === "unauthenticated");
  await assert.rejects(stream.next(), { status: "unauthenticated" });

  assert.equal(await status(phone), "ok");
  await logins.endAll("ada");
  await until(async () => await status(phone) === "unauthenticated");
  assert.equal(await status(await logins.start({ id: "ada" })), "ok");
});
