/** The browser's client, the gateway and a service, of which one is of a release. */
import assert from "node:assert/strict";
import { cpSync, mkdtempSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { readMethodTimeout, TIMEOUT_PATH } from "../../web/client/silence.ts";
import { currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { spawnOn } from "../support/processes.ts";
import { lastRelease } from "../support/releases.ts";

const SHOP = "tests/fixtures/releases/guarded_shop.ts";

const old = lastRelease();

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
        pathToFileURL(join(folderOf("client"), "web/client/mod.ts")).href
      );
      const token = await createClient("shop", { url }).login();
      const shop = createClient("shop", { url, token: ({ renew }) => renew ? token : "old" });

      assert.equal(await shop.me(), "ada");
      const status = await shop.checkout().then(() => "ok", (error) => error.status);
      assert.deepEqual([status, await shop.charges()], ["unauthenticated", 1]);
      const timeout = await readMethodTimeout(await fetch(`${url}${TIMEOUT_PATH}?service=shop&method=me`));
      assert.equal(timeout, 30_000);
      const byCookie = await fetch(`${url}/shop/me`, {
        method: "POST",
        headers: { cookie: `__Host-muon-token=${token}` },
      });
      await byCookie.body?.cancel();
      assert.equal(byCookie.status, 200);
    },
  );
}
