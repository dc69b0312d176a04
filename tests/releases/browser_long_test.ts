/** The browser's client, the gateway and a service, of which one is of 7c65f33. */
import assert from "node:assert/strict";
import { cpSync, mkdtempSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { TIMEOUT_PATH, timeoutIn } from "../../toolkit/browser/silence.ts";
import { currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { spawnOn } from "../processes.ts";
import { release } from "../support/releases.ts";

const SHOP = "tests/fixtures/releases/guarded_shop.ts";
const old = release("7c65f33");

for (const oldPart of ["client", "gateway", "service"]) {
  test(
    `a token is renewed with a ${oldPart} of ${old.commit}`,
    { skip: old.skip, timeout: 120_000 },
    async () => {
      cpSync(join(ROOT, SHOP), join(old.folder, SHOP));
      const home = mkdtempSync(join(old.folder, "home-"));
      const env = { TMPDIR: home, XDG_STATE_HOME: home, XDG_RUNTIME_DIR: home };
      const folderOf = (part: string) => part === oldPart ? old.folder : ROOT;
      const start = (cwd: string, file: string, args: string[] = []) =>
        spawnOn(currentRuntime(), join(cwd, file), { args, env, cwd });
      await using service = start(folderOf("service"), SHOP);
      await service.ready(/muon: shop/);
      await using gateway = start(folderOf("gateway"), "toolkit/cli/muon.ts", [
        "api",
        "--api_address=127.0.0.1:0",
        "--expose=shop",
      ]);
      await gateway.ready(/http:\S+\n/);
      const [url] = /http:\S+/.exec(gateway.stdout)!;
      const { createClient } = await import(
        pathToFileURL(join(folderOf("client"), "toolkit/browser/mod.ts")).href
      );
      const token = await createClient("shop", { url }).login();
      const shop = createClient("shop", { url, token: ({ renew }) => renew ? token : "old" });

      assert.equal(await shop.me(), "ada");
      const status = await shop.checkout().then(() => "ok", (error) => error.status);
      // Only a new gateway says that a call has run, and only a new client reads that.
      assert.deepEqual(
        [status, await shop.charges()],
        oldPart === "service" ? ["unauthenticated", 1] : ["ok", 2],
      );
      const timeout = await timeoutIn(await fetch(`${url}${TIMEOUT_PATH}?service=shop&method=me`));
      assert.equal(timeout, oldPart === "gateway" ? 3_600_000 : 5_000);
      const byCookie = await fetch(`${url}/shop/me`, {
        method: "POST",
        headers: { cookie: `__Host-muon-token=${token}` },
      });
      await byCookie.body?.cancel();
      assert.equal(byCookie.status, oldPart === "gateway" ? 401 : 200);
    },
  );
}
