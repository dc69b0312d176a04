/**
 * Brokers of one events file, on a virtual clock.
 *
 * @module
 */

import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { system as machine } from "../../mod.ts";
import type { DeadLetter } from "../../runtime/broker/broker.ts";
import {
  createSqliteBroker,
  type SqliteBroker,
  type SqliteBrokerOptions,
} from "../../engines/sqlite/broker/sqlite.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import { seeded } from "../../runtime/base/system/random.ts";
import type { BrokerHarness, BrokerProcess, BrokerSettings } from "../../testing/conformance/broker.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { NEEDS_POSIX } from "./systems.ts";
import { notApplicable } from "../../testing/conformance/not_applicable.ts";

const { platform } = await machine();

/** Creates a directory. Disposing it removes it. */
export function directory(): Disposable & { readonly path: string } {
  const path = mkdtempSync(join(tmpdir(), "muon-events-"));
  return { path, [Symbol.dispose]: () => rmSync(path, { recursive: true, force: true }) };
}

/** Creates a clock that lets files be written between two timers. */
export function fileClock(): VirtualClock {
  return new VirtualClock({
    settle: async () => {
      for (let i = 0; i < 6; i++) await new Promise<void>((resolve) => setImmediate(resolve));
    },
  });
}

let seed = 0;

/** Creates a broker for the events file in a directory. */
export function open(
  path: string,
  clock: VirtualClock,
  options: Partial<SqliteBrokerOptions> = {},
): SqliteBroker {
  const system = { clock, platform, random: seeded(++seed) };
  return createSqliteBroker({ system, path: join(path, "events.db"), ...options });
}

/** A system whose timers and turns can be held back. A broker then writes nothing. */
function freezable(
  clock: Clock,
): Pick<BrokerProcess, "freeze" | "thaw"> & Pick<SqliteBrokerOptions, "system"> {
  let held: (() => void)[] | undefined;
  const gated = (work: () => void) => (): void => held === undefined ? work() : void held.push(work);
  return {
    system: {
      random: seeded(++seed),
      clock: {
        now: () => clock.now(),
        wall: () => clock.wall(),
        after: (ms, callback, options) => clock.after(ms, gated(callback), options),
      },
      platform: { ...platform, endOfTurn: (work, ...args) => platform.endOfTurn(gated(() => work(...args))) },
    },
    freeze: () => void (held ??= []),
    thaw() {
      const due = held ?? [];
      held = undefined;
      for (const work of due) work();
    },
  };
}

/** Creates three brokers for an empty events file. */
export function sqliteHarness({ attempts }: BrokerSettings): BrokerHarness {
  const at = directory();
  const clock = fileClock();
  const retry = { attempts, backoff: 100, maxBackoff: 10_000 };
  const [here, there, other] = [1, 2, 3].map(() => open(at.path, clock, { retry, maxMessage: 50_000 })) as [
    SqliteBroker,
    SqliteBroker,
    SqliteBroker,
  ];
  let letters: DeadLetter[] = [];
  const started: BrokerProcess[] = [];
  return {
    here,
    there,
    other,
    wall: () => clock.wall(),
    tooLarge: 50_001,
    empty() {
      if (NEEDS_POSIX) notApplicable("Windows deletes no open file");
      for (const name of readdirSync(at.path)) rmSync(join(at.path, name));
    },
    start() {
      const { system, freeze, thaw } = freezable(clock);
      started.push({ broker: open(at.path, clock, { retry, system }), freeze, thaw, kill: freeze });
      return started.at(-1)!;
    },
    async advance(ms) {
      await clock.advance(ms);
      await new Promise((resolve) => setTimeout(resolve, 1));
      letters = await Array.fromAsync(here.deadLetters);
    },
    deadLetters: () => letters,
    async [Symbol.asyncDispose]() {
      for (const { thaw } of started) thaw();
      for (const broker of [here, there, other, ...started.map(({ broker }) => broker)]) {
        await broker[Symbol.asyncDispose]();
      }
      at[Symbol.dispose]();
      assert.equal(clock.pending, 0, "a timer was left");
    },
  };
}
