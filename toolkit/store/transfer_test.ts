import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import {
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { MemoryKv } from "../../os/store/drivers/memory.ts";
import { SqliteKv } from "../../engines/sqlite/store/sqlite.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { seeded } from "../../runtime/base/system/random.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { manualWall } from "../../tests/support/stores.ts";
import { backupSource, writeBackup } from "./backup_file.ts";
import { spoolToTemporaryFile } from "./pipes.ts";
import { hasEntries, storeSource, transfer } from "./transfer.ts";
import { NEEDS_POSIX } from "../../tests/support/systems.ts";

const folder = mkdtempSync(join(tmpdir(), "muon-transfer-"));
after(() => rmSync(folder, { recursive: true, force: true }));
let files = 0;
const newPath = () => join(folder, `${files++}`);

function setUp() {
  const { system, advance } = manualWall();
  const notes: string[] = [];
  const context = { system, signal: new AbortController().signal, note: (text: string) => notes.push(text) };
  const options = { ...context, existing: "refuse", allowLowerTokens: false, progress() {} } as const;
  const stack = new AsyncDisposableStack();
  const sqlite = () => ({ kv: stack.use(new SqliteKv(newPath(), system)), url: "sqlite:" });
  const sourceOf = (store, withoutExpiries = false) => storeSource(store, { ...context, withoutExpiries });
  const backUp = async (store, path = newPath()) => {
    await writeBackup(path, sourceOf(store), { store: "", time: 0, progress() {} });
    return path;
  };
  return {
    system,
    advance,
    notes,
    options,
    sqlite,
    sourceOf,
    backUp,
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

const keysOf = ({ kv }) => Array.fromAsync(kv.list(""), ({ key }) => key);
const one = (key: string, ttl?: number) => ({ key, value: utf8("1"), ttl });

test("a restore has all values, their times of expiry and the order of events, and no locks", {
  skip: NEEDS_POSIX,
}, async () => {
  await using world = setUp();
  const [from, to] = [world.sqlite(), world.sqlite()];
  const values = [[], [0xff, 0], [0xef, 0xbb, 0xbf, 49], [...utf8('"ü\u2028"\n')]].map((bytes) =>
    Uint8Array.from(bytes)
  );
  values.push(new Uint8Array(1_500_000).fill(97));
  await from.kv.commit(values.map((value, n) => ({ key: `v/${n}`, value })));
  await from.kv.commit([one("s/short", 1_000), one("s/long", 5_000), one("muon.locks/a", 9_000)]);
  for (const id of "cab") await from.kv.commit([one(`muon.outbox/${id}`)]);
  const path = await world.backUp(from);
  assert.equal(statSync(path).mode & 0o077, 0);
  await world.advance(2_000);
  assert.deepEqual(await transfer(backupSource(path), to, world.options), {
    entries: 9,
    expired: 1,
    deleted: 0,
  });
  assert.deepEqual(
    await Array.fromAsync(to.kv.list("v/"), ({ value }) => Buffer.from(value).toString("hex")),
    values.map((value) => Buffer.from(value).toString("hex")),
  );
  const events = (await Array.fromAsync(to.kv.list("muon."))).sort((a, b) => a.revision - b.revision);
  assert.equal(events.map(({ key }) => key.slice(12)).join(""), "cab");
  await world.advance(2_999);
  assert.ok(await to.kv.get("s/long"));
  await world.advance(2);
  assert.equal(await to.kv.get("s/long"), undefined);
});

test("a backup that is cut or changed anywhere is refused before anything is written", async () => {
  await using world = setUp();
  const [from, to] = [world.sqlite(), world.sqlite()];
  await from.kv.commit([one("a"), one("b", 1_000), { key: "c", value: Uint8Array.of(255) }]);
  const path = await world.backUp(from);
  const whole = readFileSync(path);
  const random = seeded(3);
  const damaged = Array.from({ length: 120 }, (_, n) => {
    const at = Math.floor(random.next() * (whole.length - 1));
    return n % 2 === 0
      ? whole.subarray(0, at)
      : whole.map((byte, index) => index === at ? byte ^ 1 << n % 7 : byte);
  });
  for (const bytes of [...damaged, Buffer.concat([whole, whole])]) {
    writeFileSync(path, bytes);
    await assert.rejects(transfer(backupSource(path), to, world.options), { status: "failed_precondition" });
  }
  assert.deepEqual(await keysOf(to), []);
});

test("a backup replaces only a backup, and one that fails leaves the last one", async () => {
  await using world = setUp();
  const from = world.sqlite();
  await from.kv.commit([one("a")]);
  await assert.rejects(world.backUp(from, join(folder, `${files - 1}`)), /exists, and is no backup/);
  const path = await world.backUp(from, await world.backUp(from));
  const before = readFileSync(path, "utf8");
  await from.kv[Symbol.asyncDispose]();
  await assert.rejects(world.backUp(from, path), /is closed/);
  assert.equal(readFileSync(path, "utf8"), before);
  assert.deepEqual(readdirSync(folder).filter((name) => name.endsWith(".partial")), []);
});

test("a target with entries is refused, overwritten or replaced", async () => {
  await using world = setUp();
  const [from, to] = [world.sqlite(), world.sqlite()];
  const copy = (existing) => transfer(world.sourceOf(from), to, { ...world.options, existing });
  await to.kv.commit([one("other/1"), one("muon.locks/a")]);
  await assert.rejects(copy("replace"), /The source has no entries/);
  await from.kv.commit([one("a/1")]);
  await assert.rejects(copy("refuse"), /has entries already, such as in other\./);
  await copy("overwrite");
  assert.deepEqual(await keysOf(to), ["a/1", "muon.locks/a", "other/1"]);
  assert.equal((await copy("replace")).deleted, 1);
  assert.deepEqual(await keysOf(to), ["a/1", "muon.locks/a"]);
});

test("lower tokens, lost expiries and values that do not fit are refused before anything is written", async () => {
  await using world = setUp();
  const from = world.sqlite();
  await from.kv.commit([one("a"), { key: "b", value: new Uint8Array(10) }]);
  // It counts from 1, as etcd does.
  const kv = new MemoryKv({ ...world.system, clock: { ...world.system.clock, wall: () => 0 } });
  const to = { kv, url: "counting:" };
  await assert.rejects(
    transfer(world.sourceOf(from), to, world.options),
    /would go back from \d{16} to 1 in counting:/,
  );
  const allowed = { ...world.options, allowLowerTokens: true };
  kv.can.maxValue = 9;
  await assert.rejects(transfer(world.sourceOf(from), to, allowed), /The value of b has 10 bytes/);
  assert.deepEqual(await keysOf(to), []);
  kv.can.maxValue = 10;
  Object.assign(from.kv, { dump: undefined });
  assert.throws(() => world.sourceOf(from), /cannot tell when its entries expire/);
  await transfer(world.sourceOf(from, true), to, allowed);
  assert.deepEqual(await keysOf(to), ["a", "b"]);
  assert.match(world.notes.join(), /^Fencing tokens and revisions would go back/);
});

test(
  "a backup file is written through a link, and never replaces a pipe",
  { skip: NEEDS_POSIX },
  async () => {
    await using world = setUp();
    const from = world.sqlite();
    const [file, link, pipe] = [await world.backUp(from), newPath(), newPath()];
    symlinkSync(file, link);
    await from.kv.commit([one("a/new")]);
    await world.backUp(from, link);
    assert.match(readFileSync(file, "utf8"), /a\/new/);
    execFileSync("mkfifo", [pipe]);
    await assert.rejects(world.backUp(from, pipe), /must be a file or a pipe/);
    await assert.rejects(Array.fromAsync(backupSource(pipe).entries()), /must be a file or a pipe/);
  },
);

test("an interrupted transfer says that the target has only a part", async () => {
  await using world = setUp();
  const [from, to] = [world.sqlite(), world.sqlite()];
  await from.kv.commit([one("a/1")]);
  const interrupt = new AbortController();
  const options = { ...world.options, signal: interrupt.signal, progress: () => interrupt.abort() };
  await assert.rejects(transfer(world.sourceOf(from), to, options));
  assert.deepEqual(world.notes, ["sqlite: has only a part of the entries: repeat the command with --force"]);
});

// A second signal ends the process at once, and programs such as `timeout` send two.
test("an interrupted transfer warns before it waits for anything", async () => {
  await using world = setUp();
  const from = world.sqlite();
  await from.kv.commit([one("a/1")]);
  const interrupt = new AbortController();
  let said;
  const progress = () => {
    interrupt.abort();
    said = world.notes.join();
  };
  const options = { ...world.options, signal: interrupt.signal, progress };
  await assert.rejects(transfer(world.sourceOf(from), world.sqlite(), options));
  assert.match(said, /has only a part/);
});

test(
  "an interrupted backup removes its file before it waits for anything",
  { skip: NEEDS_POSIX },
  async () => {
    await using world = setUp();
    const from = world.sqlite();
    await from.kv.commit([one("a/1")]);
    const own = mkdtempSync(newPath());
    const interrupt = new AbortController();
    let left;
    const progress = () => {
      interrupt.abort();
      left = readdirSync(own);
    };
    const about = { store: "", time: 0, signal: interrupt.signal, progress };
    await assert.rejects(writeBackup(join(own, "backup"), world.sourceOf(from), about));
    assert.deepEqual([left, readdirSync(own)], [[], []]);
  },
);

test("an interrupted restore removes its copy of a pipe before it waits for anything", async () => {
  const interrupt = new AbortController();
  await using copy = await spoolToTemporaryFile("-", {
    signal: interrupt.signal,
    input: () => [utf8("secret")],
  });
  interrupt.abort();
  assert.throws(() => statSync(copy.path), { code: "ENOENT" });
});

test("a target that keeps only tables names all that --except must leave out", async () => {
  await using world = setUp();
  const [from, to] = [world.sqlite(), world.sqlite()];
  await from.kv.commit(["a/1", "muon.config/a", "muon.config.log/a", "muon.jobs/a"].map((key) => one(key)));
  to.kv.can.watch = false;
  await assert.rejects(
    transfer(world.sourceOf(from), to, world.options),
    /Add --except muon.config,muon.jobs, and/,
  );
  assert.deepEqual(await keysOf(to), []);
});

test("a store is given up a minute after its last progress", async () => {
  const clock = new VirtualClock();
  const began = clock.now();
  async function* list(_, { progressed }) {
    await sleep(clock, 50_000).then(progressed);
    yield await new Promise(() => {});
  }
  const outcome = hasEntries({ kv: { list } }, { system: { clock }, signal: new AbortController().signal })
    .catch(({ status }) => [status, clock.now() - began]);
  await clock.advance(200_000);
  assert.deepEqual(await outcome, ["unavailable", 110_000]);
});
