/**
 * Lets a failed run go on. Its last errors become failed attempts, and its end is removed, so its steps keep their keys.
 *
 * @module
 */

import { CONFLICT } from "../../kv/turns.ts";
import type { KvStep } from "../../store/kv.ts";
import { encode } from "../replay/facts.ts";
import type { Head } from "../store/head.ts";
import { publicId } from "../store/run_id.ts";
import type { Entry, Patience } from "../store/run_store.ts";
import { type Plan, planOf, refusal, type RetryingEngine } from "./plan.ts";

/**
 * Makes a failed run due again, or lets it queue for its limit.
 *
 * @throws {MuonError} `failed_precondition`, if the run has not failed, has undone something, or is a child.
 */
export function retryRun(engine: RetryingEngine, id: string, call: Patience): Promise<void> {
  const { runs } = engine.parts;
  return runs.store.turns.run(runs.keys.of("run", id), async () => {
    const stored = await runs.existing(id, call);
    const { parent, state } = stored.head;
    if (state !== "failed") throw refusal(id, `its state is ${state}`);
    if (parent === undefined) return await carryOut(await planOf(engine, stored, call), call);
    throw refusal(
      id,
      `it is a child. Retry its parent, the run "${publicId(parent.id)}" of ${parent.workflow}`,
    );
  });
}

/** Only the last commit changes what callers see, so a retry that is interrupted can be repeated. */
async function carryOut(plan: Plan, call: Patience): Promise<void | typeof CONFLICT> {
  const { engine: { parts: { runs, gates, system: { clock } }, worker }, stored, gate } = plan;
  const { id, head: ended } = stored;
  const writing = ({ index, facts }: Entry): KvStep => ({
    key: runs.keys.log(id, index),
    value: encode(facts),
  });
  for (const child of plan.children) if (await carryOut(child, call) === CONFLICT) return CONFLICT;
  for (const entry of plan.first) {
    if (await runs.commit([runs.unchanged(stored), writing(entry)], call) === undefined) return CONFLICT;
  }
  const entering = gate === undefined ? undefined : await gates.entering(gate, id);
  const head: Head = {
    ...ended,
    ended: undefined,
    lastEntry: undefined,
    canceled: undefined,
    byParent: undefined,
    reason: undefined,
    blocks: undefined,
    takeovers: undefined,
    state: "running",
    rewrites: (ended.rewrites ?? 0) + 1,
    due: Math.floor(clock.wall()),
    // Preview 4 knows only new runs at a gate.
    ...entering && { due: undefined, ...entering.admission, requeued: true, format: ended.format ?? 2 },
  };
  const revision = await runs.commit([
    ...runs.replacing(stored, head),
    ...plan.last.map(writing),
    { key: runs.keys.log(id, ended.lastEntry!), value: null },
    ...entering?.steps ?? [],
  ], call);
  if (revision === undefined) return CONFLICT;
  worker.expect(head.due);
}
