/**
 * What the store `deno` keeps beside its entries. Each commit also leaves a receipt, which no other process reads.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import type { Mesh, MeshOptions } from "../../../mod.ts";
import { changedKeysFromLog } from "../../../engines/denokv/store/change_log.ts";
import { decodeHead } from "../../../engines/denokv/store/head.ts";
import type { Versioned } from "../../../os/store/internal/versioned.ts";
import type { DenoKvStore } from "../../../runtime/base/system/kv_store.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { failingBroker } from "./outbox_parts.ts";
import type { Part } from "./part.ts";
import type { Release } from "./release.ts";

/** More keys than the head has room for. */
const SEATS: readonly string[] = Array.from({ length: 50 }, (_, at) => `seat-${100 + at}`);

/** Connects a mesh that does not publish the events which other parts have left in the store's outbox. */
function connect(muon: Release, options: MeshOptions): Promise<Mesh> {
  return muon.connect({ ...options, broker: failingBroker(muon, options) });
}

/** Returns the values of all keys with this first part, without muon's driver. */
async function valuesUnder(root: string, { system, settings }: MeshOptions): Promise<Uint8Array[]> {
  const kv = await system!.platform.openDenoKv!(settings!.kv!.slice("deno:".length));
  const entries = await Array.fromAsync(kv.list({ prefix: [] })).finally(() => kv.close());
  return entries.filter(({ key }) => key[0] === root).map(({ value }) => value as Uint8Array);
}

function versioned(value: Uint8Array): Versioned {
  return {
    key: "",
    version: new DataView(value.buffer, value.byteOffset).getFloat64(0),
    data: value.subarray(8),
  };
}

/** The pages that a burst of writes adds to the log. The next writer continues the log without a gap. */
export const CHANGE_LOG: Part = {
  since: "e686ddfc",
  async write(muon, options) {
    await using mesh = await connect(muon, options);
    const [head] = await valuesUnder("muon.kv.head", options);
    const seats = mesh.use(muon.kv("seats", z.number()));
    for (const seat of SEATS) await seats.set(seat, 1);
    return { beforeSeats: String(versioned(head!).version) };
  },
  async check(muon, options, { beforeSeats }) {
    await using mesh = await connect(muon, options);
    const seats = mesh.use(muon.kv("seats", z.number()));
    assert.deepEqual(await Array.fromAsync(seats.list(), ({ key }) => key), SEATS);
    const bookings = mesh.use(muon.kv("bookings", z.number()));
    for (const seat of SEATS) await bookings.set(seat, 1);

    const seen = Number(beforeSeats);
    const [head] = await valuesUnder("muon.kv.head", options);
    const pages = (await valuesUnder("muon.kv.log", options)).map(versioned);
    const logged = changedKeysFromLog(
      pages.filter(({ version }) => version > seen),
      decodeHead(versioned(head!)),
      seen,
    );
    const written = SEATS.flatMap((seat) => [`seats/${seat}`, `bookings/${seat}`]);
    assert.deepEqual(written.filter((key) => !logged?.includes(key)), []);
  },
};

/** Lets each commit meet a conflict until the writer has taken a ticket, and then keeps it from deleting that ticket. */
function leavingTicket(kv: DenoKvStore): DenoKvStore {
  let hasTicket = false;
  const neverHolds = { key: ["muon.kv.head"], versionstamp: null };
  const replaced: Partial<DenoKvStore> = {
    atomic: () => hasTicket ? kv.atomic!() : kv.atomic!().check(neverHolds),
    set: (...given) => kv.set(...given).finally(() => hasTicket = true),
    delete: () => Promise.resolve(),
  };
  return new Proxy(kv, { get: (_, name) => Reflect.get(replaced, name) ?? Reflect.get(kv, name)?.bind(kv) });
}

/** The ticket of a writer that has died. It must be the last part, because the next busy writer removes the ticket. */
export const LEFT_TICKET: Part = {
  since: "e686ddfc",
  async write(muon, options) {
    const { platform } = options.system!;
    const openDenoKv: typeof platform.openDenoKv = async (...given) =>
      leavingTicket(await platform.openDenoKv!(...given));
    const system = { ...options.system!, platform: { ...platform, openDenoKv } };
    await using mesh = await connect(muon, { ...options, system });
    await mesh.use(muon.kv("turns", z.number())).set("waited", 1);
    assert.notDeepEqual(await valuesUnder("muon.kv.ticket", options), []);
    return {};
  },
  async check(muon, options) {
    await using mesh = await connect(muon, options);
    const turns = mesh.use(muon.kv("turns", z.number()));
    assert.equal(await turns.get("waited"), 1);
    await until(async () => {
      await turns.set("next", 2);
      return (await valuesUnder("muon.kv.ticket", options)).length === 0;
    }, { what: "the removal of the ticket" });
  },
};
