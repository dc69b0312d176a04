import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { MuonError } from "../../../mod.ts";
import { VirtualFiles } from "../../../testing.ts";
import { away, DAY, MINUTE, WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";
import { workflows } from "../../mod.ts";

const ONCE = { retry: { attempts: 1 } };
const refused = (detail) => ({ status: "failed_precondition", detail });

/** Work that fails until `isFixed` is set, and notes its keys. */
function bug() {
  const state = {
    isFixed: false,
    keys: [],
    work: (_, { key }) => {
      state.keys.push(key);
      if (!state.isFixed) throw new MuonError("not_found", "a typo");
      return "mailed";
    },
  };
  return state;
}

describe("a retry", () => {
  test("repeats only the failed step, with its key, and may be needed twice", async () => {
    await using world = new WorkflowWorld();
    const mail = bug();
    let charges = 0;
    const { run } = await world.node(async (_, flow) => {
      await flow.step("charge", () => ++charges);
      return await flow.step("mail", mail.work);
    });
    await run().start();
    await assert.rejects(world.until(run().result()), /a typo/);
    assert.deepEqual(world.keys("failed"), ["failed/1"]);
    await run().retry();
    await assert.rejects(world.until(run().result()), /a typo/);
    mail.isFixed = true;
    await run().retry();
    assert.equal(await world.until(run().result()), "mailed");
    assert.deepEqual([charges, mail.keys.length, new Set(mail.keys).size], [1, 3, 1]);
    const { ended, reason } = await run().status();
    assert.deepEqual([ended, reason, world.keys("failed")], [
      world.journalEntries().at(-1).time,
      undefined,
      [],
    ]);
    assert.deepEqual(world.journalEntries().map(({ kind }) => kind), [
      "start",
      "ok",
      "retry",
      "retry",
      "ok",
      "end",
    ]);
  });

  test("keeps an error that the method has handled, and repeats the steps that failed side by side", async () => {
    await using world = new WorkflowWorld();
    const [coupon, mail] = [bug(), bug()];
    let slowRuns = 0;
    const { run } = await world.node(async (_, flow) => {
      const discount = await flow.step("coupon", coupon.work).catch(() => "none");
      const later = (n) => (...given) => world.sleep(n).then(() => mail.work(...given));
      const mails = Array.from({ length: 120 }, (_, n) => flow.step(`mail ${n}`, later(n)));
      const [slow] = await Promise.all([
        flow.step("slow", () => world.sleep(50).then(() => ++slowRuns)),
        ...mails,
      ]);
      return [discount, slow];
    });
    await run().start();
    await assert.rejects(world.until(run().result()), /a typo/);
    coupon.isFixed = mail.isFixed = true;
    await run().retry();
    assert.deepEqual([await world.until(run().result()), mail.keys.length], [["none", 1], 240]);
  });

  test("keeps an output that was recorded in the same commit as the error", async () => {
    await using world = new WorkflowWorld();
    const mail = bug();
    let charges = 0;
    const { run } = await world.node((_, flow) =>
      Promise.all([flow.step("charge", () => ++charges), flow.step("mail", mail.work)])
    );
    await run().start();
    await world.clock.advance(0);
    assert.equal(world.keys("log").length, 4, "The start, both steps, the undo and the end");
    mail.isFixed = true;
    await run().retry();
    assert.deepEqual(await world.until(run().result()), [1, "mailed"]);
  });

  test("rescues a step whose error the method has awaited only after another step", async () => {
    await using world = new WorkflowWorld();
    const mail = bug();
    const { run } = await world.node(async (_, flow) => {
      const mailed = flow.step("mail", mail.work);
      return [
        await flow.step("slow", () => world.sleep(10).then(() => 1)),
        await flow.step("next", () => 2),
        await mailed,
      ];
    });
    await run().start();
    assert.equal(await world.state(run(), 10), "failed");
    mail.isFixed = true;
    await run().retry();
    assert.deepEqual(await world.until(run().result()), [1, 2, "mailed"]);
  });

  test("is refused if the method has reacted to the error with a step, unless the new code goes on from there", async () => {
    await using world = new WorkflowWorld();
    const mail = bug();
    let rethrows = true;
    const { run } = await world.node((_, flow) =>
      flow.step("mail", mail.work).catch(async (error) => {
        await flow.step("alert", () => {});
        return rethrows ? Promise.reject(error) : "alerted";
      })
    );
    await run().start();
    assert.equal(await world.state(run()), "failed");
    mail.isFixed = true;
    await assert.rejects(run().retry(), refused(/it has gone on after the error of the step "mail"/));
    rethrows = false;
    await run().retry();
    assert.deepEqual([await world.until(run().result()), mail.keys.length], ["alerted", 1]);
  });

  test("of an earlier error is refused by a node whose code is older than the run", async () => {
    await using world = new WorkflowWorld();
    const method = async (_, flow) => {
      const mailed = flow.step("mail", bug().work);
      await flow.sleep("pause", 10);
      await mailed;
    };
    const newer = await world.node(method, { version: 2 });
    await newer.run().start();
    await world.clock.advance(10);
    await newer.stop();
    const { run } = await world.node(method);
    await assert.rejects(run().retry(), refused(/gone on after the error/));
  });

  test("is refused if the journal lacks an entry", async () => {
    for (const index of [1, 3]) {
      await using world = new WorkflowWorld();
      const { run } = await world.node((_, flow) => flow.step("mail", bug().work));
      await run().start();
      await world.clock.advance(0);
      world.memory.commit([{ key: `muon.flow/log/shop/order/1/00000${index}`, value: null }]);
      await assert.rejects(run().retry(), refused(/its journal is damaged/));
    }
  });

  test("rescues a run whose method has thrown by mistake", async () => {
    await using world = new WorkflowWorld();
    let isFixed = false;
    const { run } = await world.node(async (_, flow) => {
      const total = await flow.step("total", () => 5);
      if (!isFixed) throw new MuonError("out_of_range", "too much");
      return total;
    });
    await run().start();
    assert.equal(await world.state(run()), "failed");
    isFixed = true;
    await run().retry();
    assert.equal(await world.until(run().result()), 5);
  });

  test("is refused for a run that has undone a step, has not failed, or does not exist", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(async (fails, flow) => {
      await flow.step("charge", () => {}, { undo() {} });
      await (fails ? flow.step("mail", bug().work) : flow.sleep("pause", DAY));
    });
    await run("undone").start(true);
    await run("waiting").start(false);
    await world.clock.advance(0);
    const before = world.memory.list("muon.flow/");
    await assert.rejects(run("undone").retry(), refused(/it has run the undo of "charge"/));
    await assert.rejects(run("waiting").retry(), refused(/its state is waiting/));
    await assert.rejects(run("other").retry(), { status: "not_found" });
    assert.deepEqual(world.memory.list("muon.flow/"), before);
  });

  test("needs the key file, and has no endpoint that a gateway could expose", async () => {
    await using world = new WorkflowWorld();
    const { run, mesh } = await world.node((_, flow) => flow.step("mail", bug().work));
    await run().start();
    const stranger = await world.mesh({ files: new VirtualFiles(world.clock) });
    await assert.rejects(workflows(stranger, "shop").order("1").retry(), { status: "permission_denied" });
    await assert.rejects(mesh.client("shop").orderRetry({ id: "1" }), { status: "unimplemented" });
  });

  test("that the store interrupts leaves the run failed, and can be repeated", async () => {
    for (let commits = 0; commits < 3; commits++) {
      await using world = new WorkflowWorld();
      const mail = bug();
      const node = await world.node((_, flow) =>
        Promise.all(
          [0, 1, 2].map((n) =>
            flow.step(`${n}`, (...given) => world.sleep(n).then(() => mail.work(...given)))
          ),
        )
      );
      await node.run().start();
      assert.equal(await world.state(node.run(), MINUTE), "failed");
      mail.isFixed = true;
      let left = commits;
      node.around = (perform, { name }) => name === "commit" && left-- <= 0 ? away() : perform();
      await assert.rejects(world.until(node.run().retry()), { status: "unavailable" });
      node.around = (perform) => perform();
      await assert.rejects(node.run().result(), /a typo/);
      await node.run().retry();
      assert.deepEqual(await world.until(node.run().result()), ["mailed", "mailed", "mailed"]);
    }
  });

  test("whose commit meets another change is planned again", async () => {
    await using world = new WorkflowWorld();
    const mail = bug();
    const node = await world.node((_, flow) => flow.step("mail", mail.work));
    await node.run().start();
    await world.clock.advance(0);
    mail.isFixed = true;
    node.around = (perform, { name }) => {
      if (name !== "commit") return perform();
      node.around = (next) => next();
      world.changeRunRecord({});
      return perform();
    };
    await node.run().retry();
    assert.equal(await world.state(node.run()), "done");
  });

  test("between the two reads of result lets the caller wait for the new end", async () => {
    await using world = new WorkflowWorld();
    const mail = bug();
    const node = await world.node((_, flow) => flow.step("mail", mail.work));
    await node.run().start();
    await world.clock.advance(0);
    mail.isFixed = true;
    node.around = async (perform, { name, key }) => {
      if (name !== "get" || !key.includes("/log/")) return await perform();
      node.around = (next) => next();
      await node.run().retry();
      return await perform();
    };
    assert.equal(await world.until(node.run().result()), "mailed");
  });
});

describe("a run that is retried under a limit", () => {
  const signals = { go: z.void() };

  /** The run "1" has failed, and the run "2" has the only place. */
  async function behindAnother(world, undone = []) {
    const mail = bug();
    const node = await world.node(async (_, flow) => {
      const began = flow.now();
      await (flow.id === "1" ? flow.step("mail", mail.work, ONCE) : flow.wait("hold", "go"));
      await flow.step("book", () => {}, { undo: () => undone.push(flow.id) });
      return began;
    }, { signals, limit: { runs: 1 } });
    await node.run("1").start();
    await node.run("2").start();
    await world.clock.advance(MINUTE);
    mail.isFixed = true;
    await node.run("1").retry();
    return { ...node, mail };
  }

  test("waits for a place, also after a signal, and keeps the time at which it began", async () => {
    await using world = new WorkflowWorld();
    const { run, mail } = await behindAnother(world);
    await run("1").send("go");
    const { state, reason, started } = await world.status(run("1"), MINUTE);
    assert.deepEqual([state, reason, mail.keys.length], [
      "waiting",
      "Its key has as many runs as the limit allows",
      1,
    ]);
    await run("2").send("go");
    assert.equal(await world.until(run("1").result()), started);
    assert.deepEqual(world.keys("gate"), []);
  });

  test("stays in the queue if a node of eefecb9 wakes it", async () => {
    await using world = new WorkflowWorld();
    const { run, mail } = await behindAnother(world);
    const due = Math.floor(world.clock.wall());
    world.changeRunRecord({ due });
    world.memory.commit([{
      key: `muon.flow/due/shop/order/${`${due}`.padStart(16, "0")}/1`,
      value: Uint8Array.of(1),
    }]);
    assert.deepEqual([await world.state(run("1"), MINUTE), world.runRecord().due, mail.keys.length], [
      "waiting",
      undefined,
      1,
    ]);
    await run("2").send("go");
    assert.equal(await world.state(run("1"), MINUTE), "done");
  });

  test("is canceled at its turn", async () => {
    await using world = new WorkflowWorld();
    const { run, mail } = await behindAnother(world);
    await run("1").cancel();
    assert.equal(await world.state(run("1"), MINUTE), "waiting");
    await run("2").send("go");
    assert.deepEqual([await world.state(run("1"), MINUTE), mail.keys.length, world.keys("gate")], [
      "canceled",
      1,
      [],
    ]);
  });

  test("lets the next run in when it begins at its rate", async () => {
    await using world = new WorkflowWorld();
    const mail = bug();
    const times = [];
    const { run } = await world.node(async (_, flow) => {
      await flow.step("mail", mail.work);
      await flow.step("note", () => void times.push(world.clock.wall()));
      await flow.sleep("long", DAY);
    }, { limit: { rate: 0.1 } });
    const ids = ["1", "2", "3", "4"];
    for (const id of ids) await run(id).start();
    await world.clock.advance(2 * MINUTE);
    mail.isFixed = true;
    for (const id of ids) await run(id).retry();
    await world.clock.advance(MINUTE);
    assert.deepEqual(times.map((time) => Math.round((time - times[0]) / 1_000)), [0, 10, 20, 30]);
  });
});
