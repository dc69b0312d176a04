/**
 * Runs whose children and grandchildren are in other services, their callers, and the checks of what the stores and the
 * steps have seen. As `scenario.ts`, it runs in the simulator and on real stores.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import { type Mesh, MuonError, Service } from "../../../mod.ts";
import { type Flow, type Restart, Workflow, workflows } from "../../../os/mod.ts";
import { idOfKey } from "../../../os/workflow/store/keys.ts";
import { decodeRunRecord, type RunRecord } from "../../../os/workflow/store/run_record.ts";
import { sleep } from "../../../plugin.ts";
import { insisting, type Machine } from "./scenario.ts";

/** The services. The runs of each one have their children in the next. */
export const SERVICES = ["shop", "shipping", "carrier"] as const;
/** The prefix of the keys of all run records. */
export const RECORDS = "muon.flow/run/";

/** What a run does. */
export interface Plan {
  /** The name of the run in all notes, and of the call that starts it. */
  readonly label: string;
  /** The children that run together. The run restarts between two rounds. */
  readonly rounds: readonly (readonly Plan[])[];
  /** How long the run works beside its children, in ms. */
  readonly duration: number;
  /** Whether that work is a step, which keeps the run on its node, or a sleep. */
  readonly isBusy: boolean;
  /** Whether the run fails after the work of its last round. */
  readonly fails: boolean;
  /** Whether the run goes on after a child has failed or was canceled. */
  readonly catches: boolean;
  /** Whether the label is the id. Otherwise the child has the default id. */
  readonly hasOwnId: boolean;
  /** When a caller cancels the run, in ms after the start of the family. @default {never} */
  readonly cancelAfter?: number;
}

/** An attempt of a step or undo. `seen` is what the method had seen when it reached the step. */
export interface FamilyNote {
  readonly label: string;
  readonly name: string;
  readonly key: string;
  readonly time: number;
  readonly seen?: { readonly output: string; readonly results: Readonly<Record<string, string>> };
}

/** A write of a run record that a store has applied. A deletion has no value. */
export interface RecordWrite {
  readonly key: string;
  readonly value: Uint8Array | undefined;
  readonly time: number;
}

type Member = InstanceType<ReturnType<typeof familyServiceWith>>;

/** Longer than any test, in ms. */
const ENDLESS = 1e9;

/** Returns one of the services. Each output is random, so a parent cannot get it from anywhere but its child's journal. */
export function familyServiceWith(
  { clock, random }: Machine,
  { service, note, ...options }: {
    service: typeof SERVICES[number];
    note(attempt: FamilyNote): void;
    lease: number;
    retention?: number;
    limit?: { runs: number };
  },
) {
  const childService = SERVICES[SERVICES.indexOf(service) + 1]!;

  @Service(service)
  class Member {
    // With `onFault: "fail"`, an outage that is mistaken for a fault undoes the run.
    @Workflow({ ...options, input: z.custom<Plan>(), output: z.string(), onFault: "fail" })
    async work(plan: Plan, flow: Flow): Promise<string | Restart<Plan>> {
      const { label, rounds: [children, ...laterRounds], duration } = plan;
      const noting =
        (name: string, seen?: FamilyNote["seen"]) => async (_: unknown, { key }: { key: string }) => {
          note({ label, name: `${name} ${laterRounds.length}`, key, seen, time: clock.wall() });
          await sleep(clock, 20 * random.next());
          return `${label}=${Math.floor(1e9 * random.next())}`;
        };
      const undoing = (name: string) => (ctx: unknown, _: unknown, attempt: { key: string }) =>
        noting(`undo ${name}`)(ctx, attempt);

      const output = await flow.step("begin", noting("begin"), { undo: undoing("begin") });
      const calls = children!.map(async (child) => {
        const call = flow.call(child.label, workflows<Member>(flow, childService).work, child, {
          ...child.hasOwnId && { id: child.label },
          undo: undoing(child.label),
        });
        return [child.label, await (plan.catches ? call.catch(({ status }) => status) : call)];
      });
      const work = plan.isBusy
        ? flow.step("work", () => sleep(clock, duration))
        : flow.sleep("work", duration);
      const [, ...results] = await Promise.all([
        work.then(() => {
          if (plan.fails && laterRounds.length === 0) throw new MuonError("not_found", "sold out");
        }),
        ...calls,
      ]);
      await flow.step("finish", noting("finish", { output, results: Object.fromEntries(results) }));
      return laterRounds.length === 0 ? output : flow.restart({ ...plan, rounds: laterRounds });
    }
  }
  return Member;
}

/**
 * Returns the random plan of a run and its descendants.
 *
 * @param options `isCanceled`: an ancestor is certainly canceled, so the run may be endless.
 */
export function planFamily(
  machine: Pick<Machine, "random">,
  label: string,
  { generations, isRoot = true, isCanceled = false }: {
    generations: number;
    isRoot?: boolean;
    isCanceled?: boolean;
  },
): Plan {
  const { random } = machine;
  const chance = (share: number) => random.next() < share;
  const upTo = (...limits: number[]) => random.next() * limits[Math.floor(random.next() * limits.length)]!;
  const hasOwnId = isRoot || chance(0.5);
  const cancelAfter = hasOwnId && chance(isRoot ? 0.45 : 0.15) ? upTo(60, 600, 4_000) : undefined;
  const childOptions = {
    generations: generations - 1,
    isRoot: false,
    isCanceled: isRoot ? cancelAfter !== undefined : isCanceled,
  };
  const childCount = () => generations === 1 ? 0 : isRoot ? 1 + Math.floor(upTo(3)) : Number(chance(0.4));
  const isEndless = isCanceled && chance(0.3);
  return {
    label,
    rounds: (chance(0.3) ? ["a", "b"] : ["a"]).map((round) =>
      Array.from(
        { length: childCount() },
        (_, n) => planFamily(machine, `${label}.${round}${n}`, childOptions),
      )
    ),
    duration: isEndless ? ENDLESS : Math.floor(upTo(1, 300, 2_500)),
    isBusy: !isEndless && chance(0.3),
    fails: chance(0.15),
    catches: chance(0.6),
    hasOwnId,
    ...cancelAfter !== undefined && { cancelAfter },
  };
}

/** Starts the first run of a family, and cancels the members whose plans say so. */
export async function driveFamily(
  mesh: Mesh,
  { clock }: Pick<Machine, "clock">,
  root: Plan,
  insist = insisting,
): Promise<void> {
  const runOf = ({ label }: Plan) =>
    workflows<Member>(mesh, SERVICES[label.split(".").length - 1]!).work(label);
  await insist(clock, () => runOf(root).start(root, { idempotencyKey: `start ${root.label}` }));
  await Promise.all(
    membersOf(root).filter(({ cancelAfter }) => cancelAfter !== undefined).map(async (plan) => {
      await sleep(clock, plan.cancelAfter!);
      // The run may have ended, and a child may not have begun.
      await insist(clock, () => runOf(plan).cancel()).catch((error) =>
        assert.match(error.status, /^(failed_precondition|not_found)$/, error)
      );
    }),
  );
}

/** What a store has held for one label. */
export interface StoredMember {
  /** How often a record was written where none was, or in place of one that had ended. */
  starts: number;
  /** When the first record was written. */
  readonly startedAt: number;
  /** When the end was written. */
  endedAt?: number;
  /** The last record. */
  record: RunRecord;
}

/** Follows the writes of run records, in the order of each store. */
export class StoredFamilies {
  readonly members = new Map<string, StoredMember>();
  readonly #records = new Map<string, RunRecord | undefined>();

  /** Adds a write. Returns the label of its run. */
  add({ key, value, time }: RecordWrite): string {
    // A default id ends with the name of the call and its tag.
    const label = idOfKey(key).split("/").at(-2) ?? idOfKey(key);
    const [before, record] = [this.#records.get(key), value && decodeRunRecord(value)];
    this.#records.set(key, record);
    if (record === undefined) return label;
    const member = this.members.get(label) ?? { starts: 0, startedAt: time, record };
    this.members.set(label, member);
    if (before === undefined || (before.ended !== undefined && record.ended === undefined)) member.starts++;
    if (record.ended !== undefined) member.endedAt ??= time;
    member.record = record;
    return label;
  }

  /** Describes each run that has not ended. */
  unended(): string[] {
    return [...this.members].filter(([, { record }]) => record.ended === undefined)
      .map(([label, { record }]) => `${label} ${JSON.stringify(record)}`);
  }
}

/** Checks a family whose runs have had the time to end. */
export function checkFamily(root: Plan, { members }: StoredFamilies, allNotes: readonly FamilyNote[]): void {
  const stateOf = ({ label }: Plan) => members.get(label)?.record.state;
  const notesOf = (plan: Plan) => allNotes.filter(({ label }) => label === plan.label);
  const check = (plan: Plan, parent?: Plan): void => {
    const { label, fails, catches, cancelAfter, rounds } = plan;
    const [member, state, notes, children] = [
      members.get(label),
      stateOf(plan),
      notesOf(plan),
      rounds.flat(),
    ];
    const expect = (isTrue: unknown, problem: string) =>
      isTrue || assert.fail(`The run ${label} ${problem}: ${JSON.stringify({ plan, member, notes })}`);
    const hasLiveParent = parent === undefined || stateOf(parent) === "done";
    for (const child of children) check(child, plan);
    if (member === undefined) return void expect(!hasLiveParent && notes.length === 0, "was never stored");

    expect(member.starts === 1, "has started twice");
    expect(member.endedAt !== undefined, "has not ended");
    const byName = Map.groupBy(notes, ({ name }) => name);
    for (const attempts of byName.values()) {
      const histories = new Set(attempts.map(({ key, seen }) => JSON.stringify([key, seen])));
      expect(histories.size === 1, "has two histories");
    }

    const undos = notes.filter(({ name }) => name.startsWith("undo"));
    const firstUndoOrEnd = Math.min(member.endedAt ?? Infinity, ...undos.map(({ time }) => time));
    for (const child of children.filter(({ label }) => members.has(label))) {
      expect(
        members.get(child.label)!.endedAt! <= firstUndoOrEnd,
        `has left its child ${child.label} behind`,
      );
    }

    const hasLostChild = !catches &&
      children.some((child) => stateOf(child) === "failed" || wasCanceledByCaller(members.get(child.label)));
    if (state === "done") expect(!fails && !hasLostChild && undos.length === 0, "should not be done");
    if (state === "failed") expect(fails || hasLostChild, "has failed without a cause");
    if (state === "canceled") {
      expect(
        member.record.byParent ? !hasLiveParent : cancelAfter !== undefined,
        "is canceled without a cause",
      );
    }
    // A restart keeps the effects of the rounds before it.
    const lastRound = rounds.length - 1 - (member.record.restarts ?? 0);
    if (state !== "done") {
      const undone = [
        ...byName.has(`begin ${lastRound}`) ? ["begin"] : [],
        ...rounds.at(-1 - lastRound)!.filter((child) => stateOf(child) === "done").map(({ label }) => label),
      ];
      for (const name of undone) expect(byName.has(`undo ${name} ${lastRound}`), `has not undone ${name}`);
    }

    for (const [label, result] of notes.flatMap(({ seen }) => Object.entries(seen?.results ?? {}))) {
      const child = children.find((child) => child.label === label)!;
      const output = notesOf(child).find(({ name }) => name === "finish 0")?.seen?.output;
      const trueResults = { done: [output], failed: ["not_found", "aborted"], canceled: ["canceled"] };
      expect(trueResults[stateOf(child) as "done"]?.includes(result), `has a false result of ${label}`);
    }
  };
  check(root);
}

function wasCanceledByCaller(member: StoredMember | undefined): boolean {
  return member?.record.state === "canceled" && !member.record.byParent;
}

function membersOf(plan: Plan): Plan[] {
  return [plan, ...plan.rounds.flat().flatMap(membersOf)];
}
