import assert from "node:assert/strict";
import { mkdtemp, rename, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { machineClock } from "../../../adapters/machine/clock.ts";
import { ownSystem } from "../../../tests/support/own_adapter.ts";
import { greeter, testRegistry, testStoredRegistry } from "../../../testing/conformance/registry.ts";
import { manualTime, POLL } from "../../../tests/support/manual_time.ts";
import { keepAlive } from "../../../tests/support/keep_alive.ts";
import { MemoryFiles } from "../../../tests/support/fakes/memory_files.ts";
import { registryPair } from "../../../tests/support/registry_pair.ts";
import { text, utf8 } from "../../base/util/bytes.ts";
import { MuonError } from "../../base/model/errors.ts";
import { lineLogger, SILENT } from "../../base/log/log.ts";
import type { Platform, Processes, System } from "../../base/system/platform.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { type Registry, renewOrRegister } from "../registry.ts";
import { recordName } from "../stored/format.ts";
import { createFileRegistry } from "./file.ts";
import { SWEEP_AFTER, Sweeper } from "./sweeper.ts";
import { systemError } from "../../../tests/support/systems.ts";

const HOME = "/run/user/1000";
const DIRECTORY = `${HOME}/muon/registry`;
const fileNameOf = (service: string, version: string, node: string) =>
  `${recordName(service, version, node)}.json`;

function platform(
  files: Platform["files"],
  runtimeDirectory = HOME,
  uid: number | undefined = 1000,
): Platform {
  return {
    runtime: "virtual",
    hostname: "here",
    pid: 7,
    uid,
    runtimeDirectory,
    files,
  } as Partial<Platform> as Platform;
}

/** A machine whose time is turned, and whose files are in memory. */
function machine() {
  const clock = new VirtualClock({
    settle: async () => {
      for (let i = 0; i < 2_000; i++) await undefined;
    },
  });
  const files = new MemoryFiles(clock);
  const lines: string[] = [];
  const log = lineLogger((line) => lines.push(line), { level: "debug", time: false });
  const system: Pick<System, "clock" | "platform"> = { clock, platform: platform(files) };
  const open = ({ processes, ...options }: { poll?: number; processes?: Processes } = {}) =>
    createFileRegistry({
      system: { clock, platform: { ...system.platform, processes } },
      log,
      ...options,
    });
  return { clock, files, lines, open, system };
}

function nodesOf(records: Awaited<ReturnType<Registry["getService"]>>): string[] {
  return records.flatMap(({ nodes }) => nodes.map(({ id }) => id));
}

for (const silent of [false, true]) {
  testRegistry({
    name: silent ? "file, where the system tells of no change" : "file",
    create() {
      const { clock, files, open } = machine();
      files.silent = silent;
      return {
        ...registryPair(open, () => {
          assert.equal(files.watches, 0);
          assert.equal(clock.pending, 0);
        }),
        advance: (ms) => clock.advance(ms),
      };
    },
  });
}

testStoredRegistry({
  name: "file",
  create() {
    const { clock, files, lines, open } = machine();
    return {
      ...registryPair(open),
      lines,
      advance: (ms) => clock.advance(ms),
      jump: (ms) => clock.jump(ms),
      fail: (error) => error === undefined ? files.broken.clear() : void files.broken.set("stat", error),
    };
  },
});

testRegistry({
  name: "file, on the machine's own",
  ttl: 3_000,
  async create() {
    const home = await mkdtemp(join(tmpdir(), "muon-registry-"));
    const uid = (await ownSystem().platform.files.stat(home))!.owner;
    const { clock, advance } = manualTime();
    const system = { clock, platform: platform(ownSystem().platform.files, home, uid) };
    const alive = keepAlive();
    return {
      ...registryPair(() => createFileRegistry({ system, poll: POLL }), async () => {
        await rm(home, { recursive: true });
        alive[Symbol.dispose]();
      }),
      advance,
    };
  },
});

for (const step of ["stat", "read"]) {
  test(`a service does not seem gone if its node is replaced between the listing and the ${step}`, async () => {
    const { files, open } = machine();
    await using writer = open();
    await using reader = open();
    await writer.register(greeter("1", "old"), { ttl: 60_000 });
    const original = files[step];
    files[step] = async (path) => {
      if (path === `${DIRECTORY}/${fileNameOf("greeter", "1", "old")}`) {
        files[step] = original;
        await writer.register(greeter("1", "new"), { ttl: 60_000 });
        await writer.deregister(greeter("1", "old"));
      }
      return original.call(files, path);
    };
    assert.deepEqual(nodesOf(await reader.getService("greeter")), ["new"]);
  });
}

test("a service does not seem gone if its process hands over and ends just after the listing", async () => {
  const ended = new Set<string>();
  const { files, open } = machine();
  const processes = (own: string) => ({ own, hasEnded: (id: string) => ended.has(id) });
  await using old = open({ processes: processes("here/1") });
  await using successor = open({ processes: processes("here/2") });
  await using reader = open({ processes: processes("here/3") });
  await old.register(greeter("1", "old"), { ttl: 60_000 });
  const { read } = files;
  files.read = async (path) => {
    files.read = read;
    const bytes = await read.call(files, path);
    await successor.register(greeter("1", "new"), { ttl: 60_000 });
    await old.deregister(greeter("1", "old"));
    ended.add("here/1");
    return bytes;
  };
  assert.deepEqual(nodesOf(await reader.getService("greeter")), ["new"]);
});

test("only the user may read the directory and its files", async () => {
  const { files, open } = machine();
  await using registry = open();
  await registry.register(greeter("1.0.0", "a"), { ttl: 1_000 });
  assert.equal((await files.stat(DIRECTORY))?.mode, 0o700);
  assert.equal((await files.stat(`${HOME}/muon`))?.mode, 0o700);
  const name = fileNameOf("greeter", "1.0.0", "a");
  assert.equal((await files.stat(`${DIRECTORY}/${name}`))?.mode, 0o600);
  const written = JSON.parse(text((await files.read(`${DIRECTORY}/${name}`))!));
  assert.deepEqual(Object.keys(written), [
    "muon.registry",
    "written",
    "ttl",
    "pid",
    "host",
    "service",
    "endpoints",
  ]);
  assert.equal(written.service.nodes[0].id, "a");
});

test("a directory that others own or may read is rejected with a fix", async () => {
  const { files, open } = machine();
  await using registry = open();
  await registry.getService("greeter");
  const refused = async (pattern: RegExp) => {
    const is = (error: unknown) => {
      assert.ok(error instanceof MuonError);
      assert.equal(error.status, "failed_precondition");
      assert.match(error.detail, pattern);
      return true;
    };
    await assert.rejects(registry.register(greeter("1", "a"), { ttl: 1_000 }), is);
    await assert.rejects(registry.getService("greeter"), is);
    await assert.rejects(async () => {
      for await (const _ of registry.watch()) assert.fail("no event was expected");
    }, is);
  };
  files.change(DIRECTORY, { mode: 0o755 });
  await refused(
    /open to other users \(mode 755\): close it with: chmod 700 "\/run\/user\/1000\/muon\/registry"/,
  );
  files.change(DIRECTORY, { mode: 0o700, owner: 0 });
  await refused(/belongs to user 0, and this process runs as user 1000: give a directory of your own/);
  files.change(DIRECTORY, { owner: 1000 });
  files.change(`${HOME}/muon`, { owner: 4 });
  await refused(/"\/run\/user\/1000\/muon" belongs to user 4/);
  files.change(`${HOME}/muon`, { owner: 1000 });
  files.wipe(DIRECTORY);
  files.put(DIRECTORY, utf8("a file"));
  await refused(/is no directory/);
  assert.equal(await registry[Symbol.asyncDispose](), undefined);
});

test("files that are not valid records are skipped, logged once and never removed", async () => {
  const { files, lines, open, clock } = machine();
  await using registry = open();
  await registry.register(greeter("1", "a"), { ttl: 10 * SWEEP_AFTER });
  const good = (await files.read(`${DIRECTORY}/${fileNameOf("greeter", "1", "a")}`))!;
  const put = (name: string, content: string | Uint8Array) =>
    files.put(`${DIRECTORY}/${name}`, typeof content === "string" ? utf8(content) : content);
  put("README", "not ours");
  put("greeter@1~0123456789abcdef.json.8f00.tmp", "half");
  put(fileNameOf("greeter", "1", "half"), good.subarray(0, 40));
  put(fileNameOf("greeter", "1", "misplaced"), good);
  put(fileNameOf("greeter", "1", "big"), new Uint8Array(70_000));
  put(fileNameOf("greeter", "1", "binary"), new Uint8Array([0xff, 0xfe, 0]));
  put(fileNameOf("greeter", "1", "null"), "null");
  put(fileNameOf("greeter", "1", "future"), '{"muon.registry":3}');
  put(fileNameOf("greeter", "1", "times"), '{"muon.registry":2,"written":-1,"ttl":"1"}');
  put(fileNameOf("greeter", "1", "other"), utf8(text(good)));
  files.change(`${DIRECTORY}/${fileNameOf("greeter", "1", "other")}`, { owner: 1 });
  const before = files.paths();
  for (let i = 0; i < 3; i++) {
    assert.deepEqual(nodesOf(await registry.getService("greeter")), ["a"]);
    await clock.advance(2 * SWEEP_AFTER);
  }
  assert.deepEqual(files.paths(), before);
  assert.equal(lines.filter((line) => line.includes("skipped")).length, 8, lines.join(""));
});

test("a node stays alive while its file cannot be read", async () => {
  const { files, open, clock } = machine();
  await using registry = open();
  await registry.register(greeter("1", "a"), { ttl: 60_000 });
  assert.deepEqual(nodesOf(await registry.getService("greeter")), ["a"]);
  await clock.advance(10);
  await registry.register(greeter("1", "a"), { ttl: 60_000 });
  files.broken.set("read", new Error("too many open files"));
  assert.deepEqual(nodesOf(await registry.getService("greeter")), ["a"]);
  await clock.advance(60_000);
  await assert.rejects(registry.getService("greeter"), /too many open files/);
});

/** Makes the reads of some files fail, until the result is disposed. */
function failingReads(files, { pattern, code }) {
  const read = files.read;
  files.read = (path) => pattern.test(path) ? Promise.reject(systemError(code)) : read.call(files, path);
  return { [Symbol.dispose]: () => files.read = read };
}

const KINDS_OF_FILE = { record: /registry\/greeter/, endpoints: /endpoints/, renewal: /renewals/ };

for (const [kind, pattern] of Object.entries(KINDS_OF_FILE)) {
  for (const code of ["EMFILE", "EACCES"]) {
    test(`${code} for a node's ${kind} is reported, and the node is found afterwards`, async () => {
      const { files, open, clock, lines } = machine();
      await using writer = open();
      await using reader = open();
      const record = { ...greeter("1", "a"), endpoints: [{ name: "Greeter.Hello", metadata: {} }] };
      for (let round = 0; round < 3; round++) {
        await renewOrRegister(writer, record, { ttl: 60_000 });
        await clock.advance(30_000);
      }
      {
        using _ = failingReads(files, { pattern, code });
        if (code === "EMFILE") await assert.rejects(reader.getService("greeter"), /EMFILE.*ulimit -n/);
        else {
          assert.deepEqual(await reader.getService("greeter"), []);
          assert.match(lines.join(), /warn.*EACCES/);
        }
      }
      await clock.advance(15_000);
      assert.deepEqual(nodesOf(await reader.getService("greeter")), ["a"]);
    });
  }
}

test("a record that cannot be read is not replaced, as a later release may have written it", async () => {
  const { files, open } = machine();
  await using registry = open();
  using _ = failingReads(files, { pattern: KINDS_OF_FILE.record, code: "EIO" });
  await assert.rejects(registry.register(greeter("1", "a"), { ttl: 60_000 }), /EIO.*--registry_address/);
});

test("the endpoints of a record that cannot be checked are not swept", async () => {
  const { files, open, clock } = machine();
  await using registry = open();
  const endpoints = [{ name: "Greeter.Hello", metadata: {} }];
  await registry.register({ ...greeter("1", "a"), endpoints }, { ttl: 9 * SWEEP_AFTER });
  const before = files.paths();
  const stat = files.stat.bind(files);
  files.stat = (path) => path.includes("renewals") ? Promise.reject(systemError("EIO")) : stat(path);
  const sweeper = new Sweeper({ path: DIRECTORY, files, clock, log: SILENT });
  await sweeper.sweep();
  await clock.advance(SWEEP_AFTER);
  await sweeper.sweep();
  assert.deepEqual(files.paths(), before);
});

test("a directory that is removed is created and watched again", async () => {
  const { files, open, clock } = machine();
  await using registry = open({ poll: 1_000 });
  const seen: string[] = [];
  const following = (async () => {
    for await (const event of registry.watch({ service: "greeter" })) seen.push(event.type);
  })();
  await registry.register(greeter("1", "a"), { ttl: 60_000 });
  files.wipe(HOME);
  await clock.advance(1_000);
  assert.deepEqual(seen, ["sync", "create", "sync"], "nobody has said that the node is gone");
  await registry.register(greeter("1", "a"), { ttl: 60_000 });
  assert.deepEqual(seen, ["sync", "create", "sync", "create"]);
  assert.equal(files.watches, 1);
  await registry[Symbol.asyncDispose]();
  await following;
});

test("a directory that another process has created again is noticed and watched", async () => {
  const { files, open, clock } = machine();
  await using here = open({ poll: 3_600_000 });
  await using there = open({ poll: 1_000 });
  const seen: string[] = [];
  const following = (async () => {
    for await (const event of there.watch({ service: "greeter" })) {
      seen.push(`${event.type} ${nodesOf(event.type === "sync" ? [...event.services] : [event.service])}`);
    }
  })();
  await clock.advance(0);
  await here.register(greeter("1", "a"), { ttl: 60_000 });
  await here.register(greeter("1", "b"), { ttl: 60_000 });
  await clock.advance(1_000);
  files.wipe(HOME);
  await here.register(greeter("1", "b"), { ttl: 60_000 });
  await clock.advance(1_000);
  assert.deepEqual(seen.slice(-1), ["sync b"]);
  await here.deregister(greeter("1", "b"));
  await clock.advance(50);
  assert.deepEqual(seen.slice(-1), ["delete b"]);
  await there[Symbol.asyncDispose]();
  await following;
});

for (const isDuringListing of [false, true]) {
  test(`a real directory that is replaced${isDuringListing ? " during a listing" : ""} is noticed and watched`, async () => {
    using _alive = keepAlive();
    const home = await mkdtemp(join(tmpdir(), "muon-file-"));
    const uid = (await ownSystem().platform.files.stat(home))!.owner;
    const { files } = ownSystem().platform;
    const beforeListing = [];
    const list = async (path) => (await beforeListing.pop()?.(), await files.list(path));
    const system = { clock: machineClock, platform: platform({ ...files, list }, home, uid) };
    const open = () => createFileRegistry({ system, poll: 20, directory: join(home, "nodes") });
    const here = open();
    const there = open();
    const seen: string[] = [];
    for await (const event of there.watch({ service: "greeter" })) {
      seen.push(event.type);
      if (seen.length === 1) await here.register(greeter("1", "a"), { ttl: 60_000 });
      else if (seen.length === 2) {
        const replace = async () => {
          await rename(join(home, "nodes"), join(home, "gone"));
          await here.register(greeter("2", "b"), { ttl: 60_000 });
        };
        if (isDuringListing) beforeListing.push(replace);
        else await replace();
      } else break;
    }
    assert.deepEqual(seen, ["sync", "create", "sync"]);
    await here[Symbol.asyncDispose]();
    await there[Symbol.asyncDispose]();
    await rm(home, { recursive: true });
  });
}

test("where nothing can be watched, the directory is polled", async () => {
  const { files, open, clock } = machine();
  files.broken.set("watch", new Error("no inotify watches left"));
  await using here = open();
  await using there = open();
  const seen: string[] = [];
  const following = (async () => {
    for await (const event of there.watch()) seen.push(event.type);
  })();
  await clock.advance(0);
  await here.register(greeter("1", "a"), { ttl: 60_000 });
  await clock.advance(1_000);
  assert.deepEqual(seen, ["sync", "create"]);
  await there[Symbol.asyncDispose]();
  await following;
});

test("a change that the file system reports is seen before the next poll", async () => {
  const { open, clock } = machine();
  await using here = open({ poll: 3_600_000 });
  await using there = open({ poll: 3_600_000 });
  const seen: string[] = [];
  const following = (async () => {
    for await (const event of there.watch()) seen.push(event.type);
  })();
  await clock.advance(0);
  await here.register(greeter("1", "a"), { ttl: 60_000 });
  await clock.advance(50);
  assert.deepEqual(seen, ["sync", "create"]);
  await there[Symbol.asyncDispose]();
  await following;
});

for (const runtime of ["deno", "bun"]) {
  test(`on ${runtime}, a directory is ${runtime === "deno" ? "only polled" : "still watched"} while it has another program's file`, async () => {
    const { files, open, clock, system } = machine();
    system.platform = { ...system.platform, runtime };
    await using here = open();
    await using there = open();
    await here.register(greeter("1", "a"), { ttl: 600_000 });
    await files.makeDirectory(`${DIRECTORY}/uploads`);
    files.put(`${DIRECTORY}/shop.db`, utf8("rows"));
    const seen: string[] = [];
    const following = (async () => {
      for await (const event of there.watch()) seen.push(event.type);
    })();
    const besideFile = runtime === "deno" ? 0 : 1;
    await clock.advance(0);
    assert.equal(files.watches, besideFile);

    for (const node of ["b", "c"]) {
      await files.remove(`${DIRECTORY}/shop.db`);
      await clock.advance(1_000);
      for (const own of ["events", "@shop", `${fileNameOf("greeter", "1", node)}.1.tmp`]) {
        files.put(`${DIRECTORY}/${own}`, utf8(""));
      }
      await clock.advance(0);
      assert.equal(files.watches, 1);

      files.put(`${DIRECTORY}/shop.db`, utf8("rows"));
      await clock.advance(0);
      assert.equal(files.watches, besideFile);
      seen.length = 0;
      await here.register(greeter("1", node), { ttl: 600_000 });
      await clock.advance(1_000);
      assert.equal(seen.length, 1);
      assert.equal(files.watches, besideFile);
    }
    await there[Symbol.asyncDispose]();
    await following;
    assert.equal(files.watches, 0);
  });
}

test("a registration just before the wall clock jumps forward counts", async () => {
  const { files, open, clock } = machine();
  files.silent = true;
  await using here = open();
  await using there = open();
  await here.register(greeter("1", "a"), { ttl: 60_000 });
  assert.deepEqual(nodesOf(await there.getService("greeter")), ["a"]);
  await clock.advance(20_000);
  await there.getService("greeter");
  await here.register(greeter("1", "a"), { ttl: 60_000 });
  await here.register(greeter("1", "new"), { ttl: 60_000 });
  clock.jump(86_400_000);
  assert.deepEqual(nodesOf(await there.getService("greeter")), ["a", "new"]);
  await clock.advance(59_999);
  assert.deepEqual(nodesOf(await there.getService("greeter")), ["a", "new"]);
  await clock.advance(1);
  assert.deepEqual(nodesOf(await there.getService("greeter")), []);
});

test("a change is seen although time and size of the file stay the same", async () => {
  const { open } = machine();
  await using here = open();
  await using there = open();
  for (const address of ["127.0.0.1:4001", "127.0.0.1:4002"]) {
    await here.register(greeter("1", "a", { address }), { ttl: 60_000 });
    assert.equal((await there.getService("greeter"))[0]?.nodes[0]?.address, address);
  }
});

test("other processes remove the files of a dead one after an hour", async () => {
  const { files, open, clock } = machine();
  await using dead = open();
  await using alive = open();
  const one = greeter("1", "one");
  await dead.register({ ...greeter("1", "dead"), endpoints: [] }, { ttl: 60_000 });
  await clock.advance(20_000);
  await dead.renew!({ ...greeter("1", "dead"), endpoints: [] }, { ttl: 60_000 });
  await alive.register(one, { ttl: 60_000 });
  const left = () => files.paths().filter((path) => path.endsWith(".json")).length;
  assert.equal(left(), 5, "two records, two lists of endpoints, a renewal");
  for (let passed = 0; passed < 3 * SWEEP_AFTER; passed += 20_000) {
    await clock.advance(20_000);
    await renewOrRegister(alive, one, { ttl: 60_000 });
    if (passed < SWEEP_AFTER) assert.equal(left(), 6, `after ${passed} ms`);
  }
  assert.equal(left(), 3);
  assert.deepEqual(nodesOf(await alive.getService("greeter")), ["one"]);
});

test("a renewal causes no work in processes that watch", async () => {
  const { files, open, clock } = machine();
  await using here = open({ poll: 3_600_000 });
  await using there = open({ poll: 3_600_000 });
  const following = (async () => {
    for await (const _ of there.watch());
  })();
  await clock.advance(0);
  await here.register(greeter("1", "a"), { ttl: 60_000 });
  await clock.advance(5_000);
  const { list, stat } = files.counts;
  assert.equal(await here.renew!(greeter("1", "a"), { ttl: 60_000 }), true);
  await clock.advance(5_000);
  assert.deepEqual([files.counts.list, files.counts.stat], [list, stat]);
  await there[Symbol.asyncDispose]();
  await following;
});

test("a process reads only the records of services that it asks for", async () => {
  const { files, open } = machine();
  await using here = open();
  await using there = open();
  for (let i = 0; i < 20; i++) {
    await here.register({ ...greeter("1", `n${i}`), name: `other${i}` }, { ttl: 60_000 });
  }
  await here.register(greeter("1", "a"), { ttl: 60_000 });
  const reads = files.counts.read ?? 0;
  assert.deepEqual(nodesOf(await there.getService("greeter")), ["a"]);
  assert.equal(files.counts.read! - reads, 2, "the record and its endpoints");
  assert.equal((await there.listServices()).length, 21);
});

test("a node whose process has ended is gone within 2 seconds, and its file with it", async () => {
  const ended = new Set<string>();
  const { files, open, clock } = machine();
  const processes = (own: string) => ({ own, hasEnded: (id: string) => ended.has(id) });
  await using here = open({ processes: processes("here/1") });
  await using other = open({ processes: processes("here/2") });
  await using there = open({ processes: processes("here/3") });
  const seen: string[] = [];
  const following = (async () => {
    for await (const event of there.watch({ service: "greeter" })) {
      if (event.type !== "sync") seen.push(`${event.type} ${nodesOf([event.service])}`);
    }
  })();
  await here.register(greeter("1", "a"), { ttl: 60_000 });
  await other.register(greeter("1", "b"), { ttl: 60_000 });
  await clock.advance(5_000);
  assert.deepEqual(seen, ["create a,b"]);
  ended.add("here/1");
  await clock.advance(2_000);
  assert.deepEqual(seen, ["create a,b", "delete a"]);
  assert.ok(!files.paths().includes(`${DIRECTORY}/${fileNameOf("greeter", "1", "a")}`));
  assert.equal(there.expired!("greeter"), undefined);
  await there[Symbol.asyncDispose]();
  await following;
});

test("a process that is started again with its old node id is not taken for the one that has ended", async () => {
  const { open, clock } = machine();
  const processes = (own: string) => ({ own, hasEnded: (id: string) => id === "here/1" });
  await using first = open({ processes: processes("here/1") });
  await using second = open({ processes: processes("here/2") });
  await first.register(greeter("1", "fixed"), { ttl: 60_000 });
  await second.register(greeter("1", "fixed"), { ttl: 60_000 });
  assert.deepEqual(nodesOf(await second.getService("greeter")), ["fixed"]);
  await clock.advance(5_000);
  assert.deepEqual(nodesOf(await second.getService("greeter")), ["fixed"]);
});

test("nodes with equal endpoints share one file, and one list in memory", async () => {
  const { files, open } = machine();
  await using here = open();
  await using there = open();
  for (const version of ["1", "2", "3"]) await here.register(greeter(version, "a"), { ttl: 60_000 });
  assert.equal(files.paths().filter((path) => path.includes("/endpoints/")).length, 1);
  const records = await there.getService("greeter");
  assert.equal(records.length, 3);
  for (const { endpoints } of records) assert.equal(endpoints, records[0]!.endpoints);
});

test("a service may have thousands of endpoints", async () => {
  const { open } = machine();
  await using registry = open();
  const [endpoint] = greeter("1", "a").endpoints;
  const endpoints = Array.from({ length: 5_000 }, (_, i) => ({ ...endpoint!, name: `Greeter.M${i}` }));
  await registry.register({ ...greeter("1", "a"), endpoints }, { ttl: 60_000 });
  assert.deepEqual((await registry.getService("greeter"))[0]?.endpoints, endpoints);
  const more = Array.from({ length: 20 }, () => endpoints).flat();
  await assert.rejects(
    registry.register({ ...greeter("1", "a"), endpoints: more }, { ttl: 60_000 }),
    /Endpoints of service "greeter" must fit into 4194304 bytes: they have \d+; split them/,
  );
});

test("a wall clock set forward by a day removes no record of a living node", async () => {
  const { files, open, clock } = machine();
  await using here = open();
  await using there = open();
  await here.register(greeter("1", "a"), { ttl: 60_000 });
  await there.getService("greeter");
  clock.jump(86_400_000);
  for (let i = 0; i < 5; i++) {
    await there.getService("greeter");
    await clock.advance(20_000);
    await there.getService("greeter");
    await here.register(greeter("1", "a"), { ttl: 60_000 });
  }
  assert.equal(files.counts.remove, undefined);
});

test("a file is read again only when it may have changed", async () => {
  const { files, open, clock } = machine();
  await using registry = open();
  await registry.register(greeter("1", "a"), { ttl: 60_000 });
  await clock.advance(5_000);
  await registry.getService("greeter");
  const reads = files.counts.read;
  for (let i = 0; i < 5; i++) await registry.getService("greeter");
  assert.equal(files.counts.read, reads);
  await registry.register(greeter("1", "a", { address: "127.0.0.1:9" }), { ttl: 60_000 });
  assert.equal((await registry.getService("greeter"))[0]?.nodes[0]?.address, "127.0.0.1:9");
});

test("lookups at the same time share their reads", async () => {
  const { files, open } = machine();
  await using registry = open();
  await registry.getService("greeter");
  const lists = files.counts.list!;
  await Promise.all(Array.from({ length: 50 }, () => registry.getService("greeter")));
  assert.equal(files.counts.list! - lists, 2);
});

test("a record that is too large is rejected with its size", async () => {
  const { open } = machine();
  await using registry = open();
  const record = { ...greeter("1", "a"), metadata: { note: "x".repeat(70_000) } };
  await assert.rejects(
    registry.register(record, { ttl: 1_000 }),
    /must fit into 65536 bytes without its endpoints: it has 7\d{4}/,
  );
});

test("a runtime without files and an invalid interval are rejected at once", () => {
  const { system } = machine();
  assert.throws(
    () => createFileRegistry({ system: { ...system, platform: platform(undefined) } }),
    /virtual has none: choose another with --registry/,
  );
  assert.throws(() => createFileRegistry({ system, poll: 0 }), RangeError);
});

test("two processes with one node id log one warning each, and a restarted one none", async () => {
  const { clock, lines, open } = machine();
  const [first, second] = [open(), open()];
  const at = (address: string) => greeter("1.0.0", "fixed", { address });
  await first.register(at("127.0.0.1:1"), { ttl: 60_000 });
  await second.register(at("127.0.0.1:2"), { ttl: 60_000 });
  assert.deepEqual(lines.filter((line) => /same node id/.test(line)), []);
  for (let i = 0; i < 3; i++) {
    await clock.advance(30_000);
    await first.register(at("127.0.0.1:1"), { ttl: 60_000 });
    await second.register(at("127.0.0.1:2"), { ttl: 60_000 });
  }
  assert.equal(
    lines.filter((line) => /another service registers with the same node id/.test(line)).length,
    2,
  );
  await first[Symbol.asyncDispose]();
  await second[Symbol.asyncDispose]();
});
