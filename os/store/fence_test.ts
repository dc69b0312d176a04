/** Writes that succeed only while locks are held. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { connect, createService, Method, Service } from "../../mod.ts";
import { PlayedStore } from "../../tests/support/fakes/played_store.ts";
import { kv } from "../kv/bucket.ts";
import { lock } from "../sync/lock.ts";
import { DELETE_ENTRY } from "../kv/bucket_types.ts";

const nightly = lock("nightly");
const totals = kv("totals", z.number());
const LOST = { status: "aborted", id: "muon.sync", message: /the lock nightly is no longer held$/ };

/** A service. `inCall` runs a function in the handler of a call with these fences, and returns what it returns. */
async function ledger() {
  let handle;
  @Service("ledger")
  class Ledger {
    @Method()
    async run(_, ctx) {
      await Promise.allSettled([handle(ctx)]);
    }
  }
  const store = new PlayedStore();
  const service = createService(store.connection().options).handle(Ledger);
  await service.start();
  async function inCall(fences, work) {
    let result;
    handle = (ctx) => result = work(ctx);
    await service.client("ledger").run(undefined, { metadata: { "muon-fence": fences } });
    return await result;
  }
  return {
    store,
    locks: service.use(nightly),
    inCall,
    write: (fences, options = {}) => inCall(fences, (ctx) => ctx.use(totals).set("sum", 1, options)),
  };
}

const fenceOf = (lease) => lease.metadata["muon-fence"];

describe("a write with a lease", () => {
  test("is refused once the lock is free or has another holder", async () => {
    const { mesh } = await new PlayedStore().process();
    const bucket = mesh.use(totals);
    const lease = await mesh.use(nightly).try();
    await bucket.set("sum", 1, { lease });
    for (const change of [() => lease.release(), () => mesh.use(nightly).try()]) {
      await change();
      await assert.rejects(bucket.set("sum", 2, { lease }), LOST);
      await assert.rejects(bucket.delete("sum", { lease }), LOST);
      await assert.rejects(bucket.update("sum", () => 2, { lease }), LOST);
      await assert.rejects(bucket.update("sum", () => DELETE_ENTRY, { lease }), LOST);
    }
    assert.equal(await bucket.get("sum"), 1);
  });

  test("does not blame the lock for a wrong revision", async () => {
    const { mesh } = await new PlayedStore().process();
    const lease = await mesh.use(nightly).try();
    await assert.rejects(mesh.use(totals).set("sum", 1, { lease, revision: 7 }), {
      status: "aborted",
      id: "muon.kv",
    });
  });

  test("is refused if that is no lease", async () => {
    const { mesh } = await new PlayedStore().process();
    for (const lease of [null, { token: 1 }, { lock: "nightly" }, { lock: "nightly", token: 0 }]) {
      await assert.rejects(mesh.use(totals).set("sum", 1, { lease }), /^TypeError: lease must be/);
    }
  });

  test("needs the locks in the store of its bucket, unlike other writes", async () => {
    const { options } = new PlayedStore().connection();
    await using mesh = await connect({ ...options, settings: { kv: "memory:,muon.locks=played:" } });
    const lease = await mesh.use(nightly).try();
    await mesh.use(totals).set("sum", 1);
    await assert.rejects(mesh.use(totals).delete("sum", { lease }), {
      status: "failed_precondition",
      id: "muon.sync",
    });
  });
});

describe("the fences of a call", () => {
  test("may be none or up to 16, with spaces between them, and each must hold", async () => {
    const { locks, write } = await ledger();
    const leases = await Promise.all(Array.from({ length: 16 }, (_, key) => locks.for(`${key}`).try()));
    const fences = leases.map(fenceOf).join(", ");
    await write("");
    await write(fences);
    await assert.rejects(write(`${fences},a@1`), { status: "invalid_argument" });
    await leases[15].release();
    await assert.rejects(
      write(fences),
      /nightly\/15 is no longer held, or the caller keeps it in another store/,
    );
  });

  test("refuse a write if one of them is malformed", async () => {
    const { store, locks, write } = await ledger();
    const held = fenceOf(await locks.try());
    for (
      const fence of [
        "",
        "@1",
        "a@",
        "a@01",
        "a@1x",
        "a@b@1",
        "%@1",
        `a@${"1".repeat(17)}`,
        `${"a".repeat(2_049)}@1`,
      ]
    ) {
      await assert.rejects(write(`${held},${fence}`), { status: "invalid_argument", id: "muon.sync" }, fence);
    }
    assert.equal(store.read("totals/sum"), undefined);
  });

  test("stay in force beside the lease of a write", async () => {
    const { locks, write } = await ledger();
    const outer = await locks.try();
    const lease = await locks.for("inner").try();
    await outer.release();
    await assert.rejects(write(fenceOf(outer), { lease }), { status: "aborted" });
  });

  test("are passed on by the leases that its handler gets", async () => {
    const { inCall } = await ledger();
    for (const method of ["try", "acquire"]) {
      const lease = await inCall("outer@7", (ctx) => ctx.use(nightly).for(method)[method]());
      assert.equal(fenceOf(lease), `outer@7,nightly%2F${method}@${lease.token}`);
    }
  });
});
