/** Backups while a Worker is written to, and restores whose requests are lost. They run on played Workers and on workerd. */
import assert from "node:assert/strict";
import { join } from "node:path";
import type { KvEntry, KvStep } from "../../../os/store/kv.ts";
import { encode } from "../../../os/workflow/replay/journal_entries.ts";
import { WorkflowKeys } from "../../../os/workflow/store/keys.ts";
import { looseText, utf8 } from "../../../runtime/base/util/bytes.ts";
import { backupSource } from "../../../toolkit/store/backup_file.ts";
import type { ownerOf } from "../worlds/admin_world.ts";

type Owner = Awaited<ReturnType<typeof ownerOf>>;

export const NO_SNAPSHOT = /has changed meanwhile, so the \w+ is no snapshot of one moment/;

/** Returns the step that writes a value as JSON, or deletes its key. */
export function put(key: string, value?: unknown, ttl?: number): KvStep {
  return { key, value: value === undefined ? null : utf8(JSON.stringify(value)), ...ttl && { ttl } };
}

/** Returns the keys and values of an open object. */
export async function entriesOf(owner: Owner, object: string): Promise<string[][]> {
  const all: KvEntry[] = [];
  for (let more = true; more;) {
    const page = await owner.perform<{ entries: KvEntry[]; more: boolean }>(
      object,
      "dump",
      all.at(-1)?.key ?? "",
    );
    all.push(...page.entries);
    more = page.more;
  }
  return all.filter(({ key }) => !key.startsWith("muon.probe/")).map((
    { key, value },
  ) => [key, looseText(value)]);
}

/** Returns the keys and values of a backup in the owner's folder. */
export function entriesIn({ folder }: Owner, file: string): Promise<string[][]> {
  return Array.fromAsync(
    backupSource(join(folder, file)).entries(),
    ({ key, value }) => [key, looseText(value)],
  );
}

/** Fills an object with accounts that have 100 each. */
export async function openAccounts(owner: Owner, object: string, count: number): Promise<string[]> {
  const keys = Array.from({ length: count }, (_, at) => `accounts/${String(at).padStart(5, "0")}`);
  await owner.perform(object, "commit", keys.map((key) => put(key, 100)));
  return keys;
}

/** Three writers move money, close and open accounts, and write entries that expire, during a backup and a copy. */
export async function assertSnapshots(owner: Owner): Promise<void> {
  const keys = await openAccounts(owner, "bank", 3_500);
  let isOver = false;
  let commits = 0;
  const write = async (own: { key: string; balance: number }[]): Promise<void> => {
    for (let turn = 1; !isOver; turn++) {
      const [from, to] = [own[turn * 7 % 300]!, own.at(-1 - turn * 13 % 300)!];
      const closed = put(from.key);
      from.key += "+";
      const steps = [closed, put(from.key, from.balance -= turn), put(to.key, to.balance += turn)];
      await owner.perform("bank", "commit", [...steps, put(`a.brief/${turn}`, 0, 20)]);
      commits++;
      // A played Worker would leave no turn to the command's files.
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
  };
  const writers = [0, 1, 2].map((writer) =>
    write(keys.filter((_, at) => at % 3 === writer).map((key) => ({ key, balance: 100 })))
  );
  owner.before = async (operation) => {
    if (operation !== "snapshot" && operation !== "dump") return;
    for (const goal = commits + 4; commits < goal;) await new Promise((resolve) => setTimeout(resolve, 1));
  };
  try {
    assert.doesNotMatch(await owner.muon("store backup ~/bank cloudflare:MUON/bank"), /snapshot|exit/);
    const copy = "store copy cloudflare:MUON/bank cloudflare:MUON/bank2 --allow_lower_tokens";
    assert.doesNotMatch(await owner.muon(copy), /snapshot|exit/);
  } finally {
    isOver = true;
    await Promise.all(writers);
  }
  for (const entries of [await entriesIn(owner, "bank"), await entriesOf(owner, "bank2")]) {
    const accounts = entries.filter(([key]) => key!.startsWith("accounts/"));
    assert.ok(accounts.some(([key]) => key!.endsWith("+")));
    assert.deepEqual(accounts.map(([key]) => key!.replaceAll("+", "")), keys);
    assert.equal(accounts.reduce((sum, [, balance]) => sum + Number(balance), 0), 100 * keys.length);
  }
}

/** How a request is lost. `late`: it arrives after the end of the command. `outage`: all later requests are lost, too. */
export type Loss = `${"before" | "after"}${"" | " outage"}` | "late";

/** Loses each request of a restore or a copy in turn. The target must end as the source is, and be open only then. */
export async function assertEachLoss(owner: Owner, action: "restore" | "copy", loss: Loss): Promise<void> {
  const source = `${action}-${loss.replace(" ", "-")}`;
  // The check of the runs removes this gate, with a condition that holds only once.
  const gate = {
    key: new WorkflowKeys("shop", "gone").of("gate", "g"),
    value: encode({ running: 1, waiting: 0, last: 0 }),
  };
  await owner.perform(source, "commit", [put("users/a", { email: "a" }), put("notes/a", 1), gate]);
  await owner.perform(source, "addUnique", { table: "users", field: "email" });
  owner.before = () => {};
  await owner.muon(`store backup ~/${source} cloudflare:MUON/${source}`);
  const expected = async () => (await entriesOf(owner, source)).filter(([key]) => key !== gate.key);
  const from = action === "copy" ? `cloudflare:MUON/${source}` : `~/${source}`;
  let holder = "users/a";
  for (let lost = 0;; lost++) {
    const target = `${source}-${lost}`;
    const command = `store ${action} ${from} cloudflare:MUON/${target} --allow_lower_tokens`;
    let requests = 0;
    let step = "";
    let deliverLate: (() => Promise<Response>) | undefined;
    owner.before = async (operation, deliver) => {
      const at = requests++;
      if (at === lost) {
        step = `request ${at}, ${operation}`;
        if (loss.startsWith("after")) await (await deliver()).arrayBuffer();
        if (loss === "late" && operation === "commitEach") deliverLate = deliver;
      }
      if (at < lost || (at > lost && !loss.endsWith("outage"))) return undefined;
      if (at % 2 === 0) throw new Error("connection lost");
      return new Response(null, { status: 502 });
    };
    let output = await owner.muon(command);
    owner.before = () => {};
    if (requests <= lost) return assert.ok(lost > 15);
    if (loss.endsWith("outage") && /exit/.test(output)) {
      const isClosed = await owner.perform(target, "restoring") !== undefined;
      const left = isClosed ? [] : await entriesOf(owner, target);
      if (left.length > 0) assert.deepEqual(left, await expected(), step);
      if (isClosed) assert.match(output, /until a restore has ended/, step);
      if (isClosed && action === "copy") {
        await owner.perform(source, "commit", [put(holder), put(holder = `users/${lost}`, { email: "a" })]);
      }
      output = await owner.muon(command);
    }
    assert.doesNotMatch(output, /exit/, `${step}: ${output}`);
    assert.deepEqual(await entriesOf(owner, target), await expected(), step);
    assert.deepEqual(await owner.perform(target, "listUnique"), [{ table: "users", field: "email" }], step);
    if (deliverLate === undefined) continue;
    await owner.perform(target, "commit", [put("notes/a", "newer")]);
    await (await deliverLate()).arrayBuffer();
    assert.deepEqual((await entriesOf(owner, target))[0], ["notes/a", '"newer"'], step);
  }
}

export const LOSSES: readonly Loss[] = ["before", "after", "late", "before outage", "after outage"];
