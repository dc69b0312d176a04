/** The conformance suites, for the stores that need no server. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { createService, system } from "../../mod.ts";
import { testDb } from "../../testing/conformance/db.ts";
import type { KvSuite } from "../../testing/conformance/kv.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { harnessOf, manualWall, testStore, type Time, withStore } from "../../tests/support/stores.ts";
import { serveOs } from "../services.ts";

const machine = await system();
const folder = mkdtempSync(join(tmpdir(), "muon-kv-"));
after(() => rmSync(folder, { recursive: true, force: true }));
let files = 0;

function virtual(): Time {
  const clock = new VirtualClock();
  return { system: { ...machine, clock }, advance: (ms) => clock.advance(ms) };
}

function inFile(name: string): KvSuite {
  return {
    name,
    create: () => harnessOf({ kv: `${name}:${join(folder, `${files++}.db`)}` }, { time: manualWall() }),
  };
}

function served(part: "kv" | "db"): KvSuite {
  return {
    name: `muon.${part}`,
    async create() {
      const time = virtual();
      const service = serveOs(createService(withStore({ kv: "memory:" }, time.system)), [part]);
      await service.start();
      return await harnessOf(part === "kv" ? { kv: "muon:" } : { db: "muon:" }, { time, owns: service });
    },
  };
}

const memory = { name: "memory", create: () => harnessOf({ kv: "memory:" }, { time: virtual() }) };
for (const suite of [memory, inFile("sqlite"), served("db")]) {
  testStore(suite);
  testDb(suite);
}
testStore(served("kv"));
testStore(inFile("deno"));
