/**
 * Runs that restart and have children, with a release that has a bug. As `scenario.ts`, it runs in the simulator and on real
 * stores.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import { type Mesh, MuonError, Service } from "../../../mod.ts";
import { type Flow, type RunStatus, Workflow, workflows } from "../../../os/mod.ts";
import { sleep } from "../../../plugin.ts";
import { insisting, type Machine } from "./scenario.ts";

/** An attempt of a step or undo, for an entry of a ledger. */
export type Effect = Readonly<Record<"id" | "name" | "key", string> & { entry: number }>;
type Ledgers = InstanceType<ReturnType<typeof ledgersWith>>;

const ENTRIES = [1, 2, 3, 4, 5];
/** Its child fails, and the ledger goes on without it. */
const DECLINED = 2;
/** Its child ends only when it is canceled. */
const ENDLESS = 9;
const signals = { entry: z.number() };
const Posting = z.object({ id: z.string(), entry: z.number() });
type Posting = z.infer<typeof Posting>;

/** Returns the service. In the bad release, `charge` is blocked, and `mail` fails together with its ledger. */
export function ledgersWith(
  { clock, random }: Machine,
  { note, lease, isBad }: { note(effect: Effect): void; lease: number; isBad: boolean },
) {
  const work = (posting: Posting, name: string) => async (_: unknown, { key }: { key: string }) => {
    note({ ...posting, name, key });
    await sleep(clock, 20 * random.next());
  };
  const typo = () => void (isBad && assert.fail(new MuonError("unimplemented", "a typo")));

  @Service("ledgers")
  class Ledgers {
    @Workflow({
      input: z.array(z.number()),
      output: z.array(z.number()),
      signals,
      lease,
      limit: { runs: 50 },
      onFault: "fail",
    })
    async ledger(before: number[], flow: Flow<typeof signals>) {
      const booked = [...before];
      for (const n of [0, 1]) {
        const { data: entry } = await flow.wait(`entry ${n}`, "entry");
        if (entry === 0) return booked;
        const posting = { id: flow.id, entry };
        if (!await flow.call(`charge ${n}`, this.charge, posting).then(() => true, () => false)) continue;
        await flow.call(`mail ${n}`, this.mail, posting);
        booked.push(entry);
      }
      return flow.restart(booked);
    }

    @Workflow({ input: Posting, lease, onFault: "block" })
    async charge(posting: Posting, flow: Flow) {
      await flow.step("charge", work(posting, "charge"), {
        undo: (ctx, _, attempt) => work(posting, "refund")(ctx, attempt),
      });
      if (posting.entry === DECLINED) throw new MuonError("aborted", "declined");
      if (posting.entry === ENDLESS) await flow.sleep("endless", 1e9);
      // The first entries of some ledgers pass, so that they meet the bug in `mail`.
      if ((Number(posting.id) + posting.entry) % 2 === 1) await flow.step("typo", typo);
    }

    @Workflow({ input: Posting, lease, limit: { by: ({ id }) => `${Number(id) % 2}`, runs: 1 } })
    async mail(posting: Posting, flow: Flow) {
      await flow.step("render", work(posting, "render"));
      await flow.step("typo", typo);
    }
  }
  return Ledgers;
}

const isCanceled = (n: number) => n % 4 === 3;

/**
 * Starts a ledger, sends each entry twice, and ends or cancels it. As an operator, it retries the ledger if that has failed.
 *
 * @param counts Counts what the operator does, as it happens.
 */
export async function keepLedger(
  mesh: Mesh,
  { clock, random }: Machine,
  n: number,
  counts = { retries: 0, resumes: 0 },
) {
  const { ledger, charge } = workflows<Ledgers>(mesh, "ledgers");
  const run = ledger(`${n}`);
  const unlessEnded = (error: MuonError) => assert.equal(error.status, "failed_precondition", error);
  const until = async (isReached: (status: RunStatus) => boolean | Promise<boolean>) => {
    for (let tries = 0;; tries++) {
      const status = await insisting(clock, () => run.status());
      if (await isReached(status)) return status;
      assert.ok(tries < 1_200 && status.state !== "blocked", `The run is stuck: ${JSON.stringify(status)}`);
      if (status.state === "failed") {
        await insisting(clock, () => run.retry()).then(() => counts.retries++, unlessEnded);
      }
      const child = status.open[0]?.child;
      if (
        child?.workflow === "charge" &&
        (await insisting(clock, () => charge(child.id).status())).state === "blocked"
      ) {
        await insisting(clock, () => charge(child.id).resume()).then(() => counts.resumes++, unlessEnded);
      }
      await sleep(clock, 250);
    }
  };
  const send = (entry: number) =>
    until(() =>
      insisting(clock, () => run.send("entry", entry, { idempotencyKey: `entry ${entry}` }))
        .then(() => true, (error) => (unlessEnded(error), false))
    );

  await insisting(clock, () => run.start([]));
  for (const entry of [...ENTRIES, isCanceled(n) ? ENDLESS : 0]) {
    await send(entry);
    await sleep(clock, 200 * random.next());
    await send(entry);
  }
  if (isCanceled(n)) {
    await until(({ restarts, unread, open }) =>
      restarts === 2 && unread.length === 0 && open[0]?.child !== undefined
    );
    await insisting(clock, () => run.cancel());
  }
  const { id, state } = await until(({ state }) => state === "done" || state === "canceled");
  return {
    id,
    state,
    ...counts,
    output: state === "done" ? await insisting(clock, () => run.result()) : undefined,
  };
}

/** Checks that each entry was booked once and in order, and that only what has failed or was canceled is refunded. */
export function checkLedger(
  { id, state, output }: Awaited<ReturnType<typeof keepLedger>>,
  effects: readonly Effect[],
) {
  const about = JSON.stringify({ id, state, output, effects });
  const booked = ENTRIES.filter((entry) => entry !== DECLINED);
  assert.deepEqual(
    [state, output],
    isCanceled(Number(id)) ? ["canceled", undefined] : ["done", booked],
    about,
  );
  const entriesOf = (
    name: string,
  ) => [
    ...new Map(effects.filter((one) => one.name === name).map(({ key, entry }) => [key, entry])).values(),
  ];
  const charged = entriesOf("charge");
  assert.deepEqual(
    [charged.filter((entry) => entry !== ENDLESS), entriesOf("render")],
    [ENTRIES, booked],
    about,
  );
  const refunded = entriesOf("refund");
  // A child that is canceled before its step begins may refund without a charge.
  const hasEndless = charged.includes(ENDLESS) || (state === "canceled" && refunded.includes(ENDLESS));
  assert.deepEqual(refunded, hasEndless ? [DECLINED, ENDLESS] : [DECLINED], about);
}
