/** `muon workflows` after a bad release. `golden/workflows.txt` has the texts. */
// test: heavy
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { MuonError, SILENT } from "../../../mod.ts";
import { workflows } from "../../../os/mod.ts";
import { KvMemory, MemoryKv } from "../../../os/store/drivers/memory.ts";
import { definePlugin } from "../../../plugin.ts";
import { Clubs, startClubs } from "../../../tests/support/clubs.ts";
import { FailingOrders, startOrders } from "../../../tests/support/failing_orders.ts";
import { blocksOf } from "../../../tests/support/snippets.ts";
import { VirtualCluster } from "../../../tests/support/worlds/virtual_cluster.ts";
import { away, DAY, shopWith as shopWithMethod } from "../../../tests/support/worlds/workflow_world.ts";
import { ROOT } from "../../../tools/runtimes.ts";

/** Nodes of `orders` on one store. `beforeCommit` is called with the number of the node. */
class Shop extends VirtualCluster {
  orders = new FailingOrders();
  nodes = [];
  beforeCommit = (_node) => {};
  #memory = new KvMemory(this.options().system);

  async addNode() {
    const number = this.nodes.length;
    const create = ({ system }) => {
      const kv = new MemoryKv(system, this.#memory);
      const commit = kv.commit.bind(kv);
      return Object.assign(kv, {
        commit: async (steps) => await this.beforeCommit(number) ?? await commit(steps),
      });
    };
    const plugins = [definePlugin({ kind: "kv", name: "shared", create })];
    this.nodes.push(
      await this.start((one) => one.handle(this.orders), {
        log: SILENT,
        plugins,
        settings: { kv: "shared:" },
      }),
    );
  }

  async startOrders(counts) {
    await startOrders(this.nodes[0], counts);
    await this.clock.advance(1_000);
  }

  async json(line) {
    const { out, code } = await this.muon(`workflows ${line} --json`);
    return { ...JSON.parse(out), code };
  }
}

async function shopWith(counts) {
  const shop = new Shop();
  await shop.addNode();
  await shop.startOrders(counts);
  return shop;
}

test("one command retries a group of failures, and nothing is charged or shipped twice", async () => {
  await using shop = await shopWith({ fails: 120, undoes: 2, declined: 3 });
  const [command] = /workflows retry .*/.exec((await shop.muon("workflows")).out);
  shop.orders.hasTypo = false;
  for (const stdin of ["", "n\n", "yesterday\n"]) assert.equal((await shop.muon(command, { stdin })).code, 1);
  assert.equal((await shop.muon(`${command} --json`, { stdin: "y\n" })).code, 2);
  await shop.clock.advance(1_000);
  assert.deepEqual(shop.orders.shipped, []);

  const { out, err, code } = await shop.muon(command, { stdin: "y\n" });
  assert.match(err, /retry 122 runs/);
  assert.match(out, /^Retried 120 of 122 runs\n2 refused: .*undo of "charge"\n {2}undoes-1, undoes-2\n$/);
  assert.equal(code, 1);
  assert.match((await shop.muon(`${command} --yes`)).out, /^Retried 0 of 2/);
  await shop.clock.advance(1_000);
  assert.deepEqual([shop.orders.charged.length, shop.orders.shipped.length], [122, 120]);
  assert.equal((await shop.json("orders"))[0].failed, 5);
});

test("delete asks, and takes only the runs that ended long enough ago", async () => {
  await using shop = await shopWith({ fails: 120, blocks: 1, waits: 1 });
  await shop.clock.advance(60_000);
  await shop.startOrders({ declined: 2 });
  const command = "workflows delete orders fulfil --older_than 30s";
  const cutOff = new Date(shop.clock.wall() - 30_000).toISOString().replace(/\.\d+Z/, "Z");
  const question = RegExp(`delete 120 runs for good \\(ended by ${cutOff}\\)`);
  assert.match((await shop.muon(command, { stdin: "n\n" })).err, question);
  assert.match((await shop.muon(`${command} --json`)).err, question);
  assert.match((await shop.muon(`${command.slice(0, -1)} --yes`)).err, /--older_than must be .* with a unit/);
  for (const filter of ["", "--prefix=", "--older_than=", "--older_than=-1s", "--state done --latest"]) {
    assert.equal((await shop.muon(`workflows delete orders fulfil --yes ${filter}`.trim())).code, 2, filter);
  }
  assert.equal((await shop.muon(command, { stdin: "y\n" })).out, "Deleted 120 of 120 runs\n");
  const ids = async (flags) => (await shop.json(`orders fulfil ${flags}`.trim())).runs.map(({ id }) => id);
  assert.deepEqual(await ids(""), ["blocks-1", "declined-1", "declined-2", "waits-1"]);
  assert.deepEqual(await ids("--latest"), ["declined-1", "declined-2", "blocks-1", "waits-1"]);
  assert.equal((await shop.json("delete orders fulfil --older_than 0s --yes")).done, 2);
  assert.deepEqual(await ids(""), ["blocks-1", "waits-1"]);
});

test("resume and cancel take only the runs that fit", async () => {
  await using shop = await shopWith({ blocks: 11, waits: 2, fails: 1 });
  shop.orders.hasTypo = false;
  assert.equal((await shop.json("cancel orders fulfil --prefix blocks-1 --yes")).done, 3);
  assert.equal((await shop.json("resume orders fulfil --state blocked --prefix blocks-2 --yes")).done, 1);
  await shop.clock.advance(1_000);
  assert.deepEqual(shop.orders.shipped, ["blocks-2"]);
  assert.deepEqual(await shop.json("cancel orders fulfil --state failed --yes"), {
    action: "cancel",
    selected: 0,
    done: 0,
    skipped: 0,
    refused: [],
    left: 0,
    code: 0,
  });
  for (const filter of ["", " --prefix=", " --state waiting --prefix=", " --first 5", " --account ada"]) {
    assert.equal((await shop.muon(`workflows cancel orders fulfil --yes${filter}`)).code, 2, filter);
  }
  assert.equal((await shop.json("orders fulfil --state waiting")).runs.length, 2);
});

test("the command goes on at a node that has started after the first node lost its store", async () => {
  await using shop = await shopWith({ fails: 120 });
  shop.orders.hasTypo = false;
  let commits = 0;
  shop.beforeCommit = async (node) => {
    if (node > 0 || ++commits < 50) return;
    if (commits === 50) await shop.addNode();
    return await away();
  };
  let summary;
  const running = shop.json("retry orders fulfil --state failed --yes").then((result) => summary = result);
  while (summary === undefined) await shop.advance(100);
  await running;
  assert.deepEqual([shop.nodes.length, summary.done + summary.skipped, summary.code], [2, 120, 0]);
  shop.beforeCommit = () => {};
  await shop.clock.advance(60_000);
  assert.equal(new Set(shop.orders.shipped).size, 120);
});

test("without any node, the command gives up, and says how many runs are left", async () => {
  await using shop = await shopWith({ fails: 2 });
  shop.beforeCommit = away;
  let result;
  const running = shop.muon("workflows retry orders fulfil --state failed --yes").then((said) =>
    result = said
  );
  while (result === undefined) await shop.advance(1_000);
  await running;
  assert.match(result.out, /Retried 0 of 2 runs\n2 left/);
  assert.deepEqual([/store is away/.test(result.err), result.code], [true, 1]);
});

test("doctor warns of a fault and of a surge, but only counts everyday failures, and ends with 0", async () => {
  await using shop = await shopWith({ declined: 12 });
  const findings = async () => {
    const { out, code } = await shop.muon("doctor");
    assert.equal(code, 0);
    return out.match(/^. orders fulfil has \d+/gm);
  };
  assert.deepEqual(await findings(), ["! orders fulfil has 12"]);
  await shop.clock.jump(2 * DAY);
  await shop.clock.advance(30_000);
  for (let n = 0; n < 10; n++) {
    await workflows(shop.nodes[0], "orders").fulfil(`today-${n}`).start("declined");
  }
  await shop.startOrders({ fails: 1 });
  assert.deepEqual(await findings(), ["! orders fulfil has 1", "✓ orders fulfil has 22"]);
});

test("runs of several accounts with one id are listed in pages, and changed apart", async () => {
  await using shop = new Shop();
  await startClubs(await shop.start((one) => one.handle(Clubs), { log: SILENT }));
  await shop.clock.advance(1_000);
  const first = await shop.json("clubs member --first 1");
  const { runs } = await shop.json(`clubs member --after ${first.next}`);
  const names = [...first.runs, ...runs].map(({ id, account }) => `${id} ${account}`);
  assert.deepEqual(names.sort(), ["chess ada", "chess bob", "golf bob"]);
  assert.match((await shop.muon("workflows cancel clubs member chess")).err, /"ada", "bob"/);
  assert.equal((await shop.json("cancel clubs member --prefix chess --account bob --yes")).done, 1);
  assert.equal((await shop.json("cancel clubs member golf")).code, 0);
  await shop.clock.advance(5_000);
  const stateOf = async (run) => (await shop.json(`clubs member ${run}`)).state;
  assert.deepEqual(await Array.fromAsync(["chess --account ada", "chess --account bob", "golf"], stateOf), [
    "waiting",
    "canceled",
    "canceled",
  ]);
});

test("the overview sends an operator from failed children to their parents", async () => {
  await using shop = new Shop();
  const pack = {
    method: (_, flow) => flow.step("weigh", () => assert.fail(new MuonError("not_found", "a typo"))),
  };
  const Packing = shopWithMethod((_, flow) => flow.call("parcel", "pack"), { pack });
  await workflows(await shop.start((one) => one.handle(Packing), { log: SILENT }), "shop").order("1").start();
  await shop.clock.advance(1_000);
  const hints = (await shop.muon("workflows")).out.match(/(?<=→ ).*/g);
  assert.match(hints[0], /^muon workflows retry shop order --group/);
  assert.deepEqual(hints.slice(1), ["muon workflows shop order --state failed   # retry their parents"]);
});

test("a guest who may change runs can neither retry, use a filter for that, nor read values", async () => {
  await using shop = await shopWith({ fails: 1, waits: 1 });
  const chat = async (line) => (await shop.muon("bot --allow_changes", { stdin: `workflows ${line}` })).err;
  assert.match(await chat("retry orders fulfil fails-1"), /cannot be retried here/);
  assert.match(await chat("cancel orders fulfil --state waiting --yes"), /changed by a filter/);
  assert.match(await chat("orders fulfil fails-1 --values"), /cannot be exported here/);
  assert.equal(await chat("cancel orders fulfil waits-1"), "");
});

test("the commands of the guide work, and its group is that of the typo", async () => {
  await using shop = await shopWith({ fails: 2, blocks: 1, declined: 2 });
  await workflows(shop.nodes[0], "orders").fulfil("order-2").start("fails");
  await shop.clock.advance(1_000);
  const guide = await readFile(join(ROOT, "docs/guides/operate_workflows.md"), "utf8");
  const groups = (text) => text.match(/→ muon .*/g);
  assert.deepEqual(groups((await shop.muon("workflows")).out), groups(guide));
  shop.orders.hasTypo = false;
  const lines = blocksOf(guide).filter(({ language }) => language === "sh").flatMap(({ code }) =>
    code.trim().split("\n")
  );
  for (const guideLine of lines) {
    // The guide's run has ended by now, so give the forced cancellation an open one.
    const line = guideLine.replace(/(?<=cancel orders fulfil )order-2(?= --force)/, "open");
    if (line !== guideLine) await workflows(shop.nodes[0], "orders").fulfil("open").start("waits");
    const { code, err } = await shop.muon(line.replaceAll(/^muon | +#.*/g, ""), { stdin: "y\n" });
    // No run of this shop has an unknown outcome. `commands/workflows_test.ts` uses the flag on runs that have one.
    if (/order-2 --no_effect/.test(line)) assert.match(err, /has no step that waits for an operator/);
    else assert.equal(code, 0, `${line}: ${err}`);
  }
  await shop.clock.advance(1_000);
  assert.equal(shop.orders.shipped.length, 4);
});
