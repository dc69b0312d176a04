/**
 * A process of a release and a current one that share a store and a broker.
 *
 * @module
 */

import assert from "node:assert/strict";
import { cpSync, mkdtempSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { LAST_RELEASE } from "../../tools/releases.ts";
import { currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { type Spawned, spawnOn } from "../support/processes.ts";
import type { Unpacked } from "../support/releases.ts";

const PARTNER = "tests/fixtures/releases/partner.ts";
const EVENTS = ["new", "old"].flatMap((name) =>
  ["by outbox", "directly", "later"].map((how) => `${name} ${how} 7`)
);

/** Options of {@link testPartners}. */
export interface PartnersOptions {
  readonly old: Unpacked;
  /** The variables that choose the engines. @default {the registry `file`, and SQLite as store and broker} */
  readonly variables?: Readonly<Record<string, string>>;
  /** Why a server is missing. @default {false} */
  readonly skip?: string | false;
}

/**
 * Tests updates, a lock, a watch, calls with idempotency keys, events and the store's outbox, in both directions. It
 * adds no test for a release before the last one.
 */
export function testPartners(name: string, { old, variables = {}, skip = false }: PartnersOptions): void {
  if (old.commit !== LAST_RELEASE) return;
  test(`${name}: a process of ${old.commit} works beside a current one`, {
    skip: old.skip || skip,
    timeout: 180_000,
  }, async () => {
    cpSync(join(ROOT, PARTNER), join(old.folder, PARTNER));
    const home = mkdtempSync(join(old.folder, "home-"));
    // Only the registry `file` has a default broker.
    const broker = "MUON_REGISTRY" in variables && { MUON_BROKER: `sqlite:${join(home, "events.db")}` };
    const env = { TMPDIR: home, XDG_STATE_HOME: home, XDG_RUNTIME_DIR: home, ...broker, ...variables };
    const start = (cwd: string, args: string[]): Spawned =>
      spawnOn(currentRuntime(), join(cwd, PARTNER), { args, env, cwd });
    // As in an upgrade, the release has created the store. A new one would get the newest format.
    await using released = start(old.folder, ["old", "new"]);
    await released.ready(/reached start/);
    await using current = start(ROOT, ["new", "old"]);
    // One that fails would leave the other waiting.
    await Promise.all(
      Object.entries({ new: released, old: current }).map(async ([other, program]) => {
        assert.equal(await program.exited, 0, program.stderr);
        const seen = JSON.parse(program.stdout);
        assert.deepEqual(seen, { updated: 40, locked: 40, paidBy: [other, other], received: EVENTS });
      }),
    );
  });
}
