// test: once
// test: posix
/** The owner of the tutorial's shop operates it under `wrangler dev`, with the built package. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { blockWith, Project } from "../support/project.ts";
import { shopFiles } from "../support/tutorial_shop.ts";
import { offline } from "../support/wrangler.ts";

const SECRET = "0123456789abcdef0123456789abcdef";
const ROWS = 100_000;
const MUON = "node node_modules/@muon/muon/dist/bin/muon.mjs";
const DEV =
  "../hello/node_modules/.bin/wrangler dev --ip 127.0.0.1 --port 0 --inspector-ip 127.0.0.1 --inspector-port 0";
const SHOP = `import { Catalog } from "./catalog.ts";
import { Orders } from "./orders.ts";
import web from "./web.ts";`;

const FILES = {
  ".dev.vars": `MUON_ADMIN_SECRET=${SECRET}\n`,
  "worker.ts": `${SHOP}
    import { cloudflare, withAdmin } from "@muon/muon/cloudflare";
    const app = withAdmin(cloudflare([Catalog, Orders], { namespace: "shop", web }));
    export default app;
    export const { internal, MuonObject } = app;`,
  "process.ts": `${SHOP}
    import { run } from "@muon/muon";
    await run(Catalog, Orders, { namespace: "shop", web, publicAddress: "127.0.0.1:0" });`,
  "many.ts": `import { connect } from "@muon/muon";
    import { rewrite, table } from "@muon/muon/os";
    import * as z from "zod";
    await using mesh = await connect({ namespace: "shop", worker: process.argv[3] });
    const readers = mesh.use(table("readers", z.object({ email: z.string() }), { unique: ["email"] }));
    for (let at = 0; process.argv[2] === "seed" && at < ${ROWS}; at += 500) {
      await Promise.all(Array.from({ length: 500 }, (_, n) => readers.set("r" + (at + n), { email: "e" + (at + n) })));
    }
    if (process.argv[2] === "rewrite") {
      console.log(JSON.stringify(await rewrite(readers, ({ email }) => ({ email: email.toUpperCase() }))));
    }`,
};

/** Returns a function that sends a customer's requests to a site. */
function customer(url, token = "") {
  return async (path, input) => {
    const response = await fetch(url + path, {
      headers: { "content-type": "application/json", ...token && { authorization: `Bearer ${token}` } },
      ...input && { method: "POST", body: JSON.stringify(input) },
    });
    const text = await response.text();
    assert.ok(response.ok, `${path}: ${text}`);
    return text && JSON.parse(text);
  };
}

async function reserve(ask, book) {
  const id = await ask("/orders", { book });
  await until(async () => (await ask(`/orders/${id}`)).state === "reserved");
  return id;
}

async function pay(ask, id) {
  await ask(`/orders/${id}/payment`, {});
  await until(async () => (await ask(`/orders/${id}`)).state === "paid");
}

test("the shop moves from SQLite to a Worker and back, with its sessions, waiting runs and 100,000 rows", async () => {
  await using project = await Project.of("tickets");
  await project.link(["zod", "jose"]);
  const seed = await blockWith("docs/guides/cloudflare.md", "connect({ worker");
  for (const [name, text] of Object.entries({ ...await shopFiles(), ...FILES, "seed.ts": seed })) {
    await project.write(name, text);
  }
  await project.sh(`${MUON.replace(" ", " app/")} new hello --edge && cd hello && npm install`, {
    cwd: project.parent,
    env: offline(project),
  });
  const sh = (line) => project.sh(`${line} 2>&1`, { env: { MUON_ADMIN_SECRET: SECRET } });
  const SITE = /public.*?(127\.0\.0\.1:\d+)/;

  await using first = project.start("bun process.ts");
  const home = `http://${(await first.ready(SITE))[1]}`;
  await sh(`${MUON} call catalog add id=ulysses title=Ulysses cents=700`);
  const ada = await customer(home)("/login", { password: "k3Jd9xQ2" });
  const adasOrder = await reserve(customer(home, ada), "ulysses");
  await first.stop();
  await sh("bun many.ts seed");
  await sh(`${MUON} store backup there.jsonl`);

  await using stack = new AsyncDisposableStack();
  // If wrangler is killed, its processes stay.
  const dev = stack.adopt(
    project.start(DEV, { env: offline(project) }),
    async (dev) => void await dev.stop(),
  );
  const [, url] = await dev.ready(/Ready on (http:\S+)/);
  const muon = (line) => sh(`${MUON} ${line} --worker ${url}`);
  for (const endpoint of ["settings", "records", "publish", "cancel", "store?operation=dump"]) {
    assert.equal((await fetch(`${url}/.muon/admin/${endpoint}`, { method: "POST" })).status, 403);
  }
  assert.match(await muon("health"), /catalog.*ok[^]*orders.*ok/);
  assert.match(await muon("get catalog"), /reserve/);
  assert.deepEqual(await customer(url)("/books"), []);

  await using killed = project.start(`${MUON} store restore there.jsonl --logins keep --worker ${url}`, {
    env: { MUON_ADMIN_SECRET: SECRET },
  });
  await killed.ready(/\d+ of \d+ entries/);
  await killed.stop("SIGKILL");
  await until(async () => (await fetch(`${url}/books`)).status === 503);
  assert.match(
    await muon("store restore there.jsonl --logins keep"),
    /1000\d\d entries from there.jsonl to cloudflare:/,
  );
  await pay(customer(url, ada), adasOrder);

  await sh(`deno run -A seed.ts ${url}`);
  await muon("call catalog add id=emma title=Emma cents=400");
  assert.deepEqual((await customer(url)("/books")).map(({ title }) => title), ["Emma", "Dune"]);
  assert.match(await sh(`bun many.ts rewrite ${url}`), /"written":100000,/);
  const bob = await customer(url)("/login", { password: "p7Wm4zR8" });
  const bobsOrder = await reserve(customer(url, bob), "dune");
  await muon("store backup back.jsonl");
  assert.ok(!(dev.stdout + dev.stderr).includes(SECRET));
  const backup = await readFile(join(project.folder, "back.jsonl"), "utf8");
  assert.equal(backup.match(/\\"E\d+/g).length, ROWS);
  assert.ok(backup.includes('{"unique":[{"table":"readers","field":"email"}]}'));
  assert.ok(/"muon.auth\/sessions\/.*"expires":\d+/.test(backup));

  await sh(`${MUON} store restore back.jsonl sqlite:./back.db --logins keep`);
  await using second = project.start("bun process.ts --kv sqlite:./back.db");
  const back = `http://${(await second.ready(SITE))[1]}`;
  await pay(customer(back, bob), bobsOrder);
  assert.equal((await customer(back, ada)(`/orders/${adasOrder}`)).state, "paid");
});
