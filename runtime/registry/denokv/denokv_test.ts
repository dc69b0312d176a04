// test: every runtime
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import process from "node:process";
import { describe, test } from "node:test";
import { openDenoKv } from "../../../adapters/deno/kv.ts";
import { machineClock } from "../../../adapters/machine/clock.ts";
import { ownSystem } from "../../../tests/support/own_adapter.ts";
import { openNpmKv } from "../../../adapters/machine/kv.ts";
import { greeter, testRegistry, testStoredRegistry } from "../../../testing/conformance/registry.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { manualTime, POLL } from "../../../tests/support/manual_time.ts";
import { keepAlive } from "../../../tests/support/keep_alive.ts";
import { MemoryKv } from "../../../tests/support/fakes/memory_kv.ts";
import { registryPair } from "../../../tests/support/registry_pair.ts";
import { utf8 } from "../../base/util/bytes.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { DenoKvStore } from "../../base/system/kv_store.ts";
import { lineLogger } from "../../base/log/log.ts";
import type { Platform, System } from "../../base/system/platform.ts";
import { seeded } from "../../base/system/random.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { MAX_RECORD, recordName } from "../stored/format.ts";
import type { Registry } from "../registry.ts";
import { createDenoKvRegistry, type DenoKvRegistryOptions, FORGET_AFTER, PREFIX } from "./denokv.ts";
import { NEEDS_POSIX } from "../../../tests/support/systems.ts";

function platform(files?: Platform["files"], runtimeDirectory = "/run"): Platform {
  const known = {
    runtime: "virtual",
    hostname: "here",
    pid: 7,
    uid: undefined,
    runtimeDirectory,
    files,
  } as const;
  return known as Partial<Platform> as Platform;
}

/** Several processes over one store, in memory and on a clock that is turned. */
function machine() {
  const clock = new VirtualClock({
    settle: async () => {
      for (let i = 0; i < 500; i++) await undefined;
    },
  });
  const kv = new MemoryKv(clock);
  const lines: string[] = [];
  const log = lineLogger((line) => lines.push(line), { level: "debug", time: false });
  const system: Pick<System, "clock" | "random" | "platform"> = {
    clock,
    random: seeded(1),
    platform: platform(),
  };
  const open = (options: Partial<DenoKvRegistryOptions> = {}) =>
    createDenoKvRegistry({ system, log, kv, ...options });
  return { clock, kv, lines, system, open };
}

/** Registries over a file of their own, each with a handle of its own, as processes have. */
async function onDisk<T>(
  work: (place: { path: string; open: (options?: Partial<DenoKvRegistryOptions>) => Registry }) => Promise<T>,
): Promise<T> {
  const home = await mkdtemp(join(tmpdir(), "muon-denokv-"));
  const path = join(home, "registry.db");
  const system = {
    clock: machineClock,
    random: seeded(1),
    platform: platform(ownSystem().platform.files, home),
  };
  try {
    return await work({
      path,
      open: (options) => createDenoKvRegistry({ system, kv: openNpmKv, address: path, poll: 50, ...options }),
    });
  } finally {
    await rm(home, { recursive: true });
  }
}

function nodesOf(records: Awaited<ReturnType<Registry["getService"]>>): string[] {
  return records.flatMap(({ nodes }) => nodes.map(({ id }) => id));
}

function saying(status: string, pattern: RegExp) {
  return (error: unknown) => {
    assert.ok(error instanceof MuonError, String(error));
    assert.equal(error.status, status);
    assert.match(error.detail, pattern);
    return true;
  };
}

testRegistry({
  name: "denokv, over a store in memory",
  create() {
    const { clock, kv, open } = machine();
    return {
      ...registryPair(open, () => {
        assert.equal(clock.pending, 0);
        assert.equal(kv.closed, false, "a store that was given stays open");
      }),
      advance: (ms) => clock.advance(ms),
    };
  },
});

testStoredRegistry({
  name: "denokv",
  create() {
    const { clock, kv, lines, open } = machine();
    return {
      ...registryPair(open),
      lines,
      advance: (ms) => clock.advance(ms),
      jump: (ms) => clock.jump(ms),
      fail: (error) => void (kv.broken = error),
    };
  },
});

const opens: Record<string, (address: string) => Promise<DenoKvStore>> = {
  "@deno/kv": openNpmKv,
  // Where --unstable-kv is said, as it is to Deno's tests.
  ...((globalThis as { Deno?: { openKv?: unknown } }).Deno?.openKv === undefined
    ? {}
    : { "Deno's own": openDenoKv }),
};
for (const [name, kv] of Object.entries(opens)) {
  testRegistry({
    name: `denokv, over a file with ${name}`,
    ttl: 3_000,
    async create() {
      const home = await mkdtemp(join(tmpdir(), "muon-denokv-"));
      const { clock, advance } = manualTime();
      const system = { clock, random: seeded(1), platform: platform(ownSystem().platform.files, home) };
      const alive = keepAlive();
      return {
        ...registryPair(() => createDenoKvRegistry({ system, kv, poll: POLL }), async () => {
          await rm(home, { recursive: true });
          alive[Symbol.dispose]();
        }),
        advance,
      };
    },
  });
}

// A remote KV of Deno's protocol, as `denokv serve` is. Its token is in DENO_KV_ACCESS_TOKEN, where both look for it.
const remote = process.env.MUON_KV_URL || undefined;
for (const [name, kv] of remote === undefined ? [] : Object.entries(opens)) {
  testRegistry({
    name: `denokv, over a remote KV with ${name}`,
    ttl: 3_000,
    async create() {
      const address = remote!;
      const store = await kv(address);
      for await (const { key } of store.list({ prefix: PREFIX })) await store.delete(key);
      store.close();
      const { clock, advance } = manualTime();
      const system = { clock, random: seeded(1), platform: platform() };
      const alive = keepAlive();
      return {
        ...registryPair(() => createDenoKvRegistry({ system, kv, address, poll: POLL }), () => {
          alive[Symbol.dispose]();
        }),
        advance,
      };
    },
  });
}

describe("the denokv registry's store", () => {
  test("deletes a record a day after it expired", async () => {
    const { clock, kv, open } = machine();
    await using registry = open();
    await registry.register(greeter("1.0.0", "a"), { ttl: 1_000.5 });
    const records = () => kv.entries().filter(({ key }) => key[2] === "records");
    const [entry] = records();
    const [, rest] = recordName("greeter", "1.0.0", "a").split("@");
    assert.deepEqual(entry?.key, [...PREFIX, "records", "greeter", rest]);
    assert.ok(entry?.value instanceof Uint8Array);
    await clock.advance(FORGET_AFTER + 1_000);
    assert.equal(records().length, 1);
    await clock.advance(1);
    assert.equal(records().length, 0);
  });

  test("may have other values, which are skipped, logged once and never removed", async () => {
    const { clock, kv, lines, open } = machine();
    await using registry = open();
    await registry.register(greeter("1", "a"), { ttl: 3_600_000 });
    const good = kv.entries().find(({ key }) => key[2] === "records")!.value as Uint8Array;
    const before = kv.entries().length;
    const key = (node: string) => {
      const [group, rest] = recordName("greeter", "1", node).split("@");
      return [...PREFIX, "records", group!, rest!];
    };
    kv.put([...PREFIX, "records", "greeter", "an object"], { a: 1 });
    kv.put([...PREFIX, "records", "greeter", "text"], utf8("no json"));
    kv.put(key("misplaced"), good);
    kv.put(key("future"), utf8('{"muon.registry":3}'));
    kv.put([...key("deeper"), "x"], good);
    kv.put([...PREFIX, "records", "greeter", 7], good);
    kv.put(["app"], good);
    for (let i = 0; i < 3; i++) {
      assert.deepEqual(nodesOf(await registry.getService("greeter")), ["a"]);
      await clock.advance(1_000);
    }
    assert.equal(kv.entries().length, before + 7);
    assert.equal(lines.filter((line) => line.includes("skipped")).length, 4, lines.join(""));
  });

  test("accepts records of up to 64 KiB, and rejects larger ones with their size", async () => {
    await onDisk(async ({ open }) => {
      await using registry = open();
      const padded = (length: number) => ({ ...greeter("1", "a"), metadata: { note: "x".repeat(length) } });
      const why = /must fit into 65536 bytes without its endpoints: it has (\d+); shorten its metadata/;
      let fits = 0;
      await assert.rejects(registry.register(padded(MAX_RECORD), { ttl: 60_000 }), (error: Error) => {
        assert.ok(error instanceof RangeError);
        fits = 2 * MAX_RECORD - Number(why.exec(error.message)![1]);
        return true;
      });
      await registry.register(padded(fits), { ttl: 60_000 });
      assert.deepEqual(nodesOf(await registry.getService("greeter")), ["a"]);
      await assert.rejects(registry.register(padded(fits + 1), { ttl: 60_000 }), RangeError);
    });
  });

  test("is opened once when it is needed, and closed with the registry", async () => {
    const { kv, open } = machine();
    const opened: string[] = [];
    const registry = open({
      address: "https://kv.example/db",
      kv: (address) => {
        opened.push(address);
        return Promise.resolve(kv);
      },
    });
    assert.deepEqual(opened, []);
    await Promise.all([registry.getService("a"), registry.register(greeter("1", "a"), { ttl: 1_000 })]);
    assert.deepEqual(opened, ["https://kv.example/db"]);
    await registry[Symbol.asyncDispose]();
    assert.equal(kv.closed, true);
  });

  test("is opened by the next lookup if opening it failed", async () => {
    const { kv, open } = machine();
    let there = false;
    await using registry = open({
      address: "registry.db",
      kv: () => there ? Promise.resolve(kv) : Promise.reject(new TypeError("connection refused")),
    });
    await assert.rejects(
      registry.getService("a"),
      saying("unavailable", /cannot be read: connection refused/),
    );
    there = true;
    assert.deepEqual(await registry.getService("a"), []);
  });

  test("is in a directory of the user, unless an address is given", { skip: NEEDS_POSIX }, async () => {
    const home = await mkdtemp(join(tmpdir(), "muon-denokv-"));
    const system = {
      clock: machineClock,
      random: seeded(1),
      platform: platform(ownSystem().platform.files, home),
    };
    {
      await using registry = createDenoKvRegistry({ system, kv: openNpmKv });
      await registry.register(greeter("1", "a"), { ttl: 1_000 });
      assert.equal((await stat(join(home, "muon/denokv"))).mode & 0o777, 0o700);
      assert.ok((await stat(join(home, "muon/denokv/registry.db"))).isFile());
    }
    await rm(home, { recursive: true });
  });
});

test("a renewal makes processes that watch read nothing but the revision", async () => {
  const { clock, kv, open } = machine();
  await using here = open();
  await using there = open();
  const following = (async () => {
    for await (const _ of there.watch());
  })();
  await clock.advance(0);
  await here.register(greeter("1", "a"), { ttl: 60_000 });
  await clock.advance(2_000);
  const { list = 0, get = 0 } = kv.counts;
  for (let i = 0; i < 5; i++) {
    await here.renew!(greeter("1", "a"), { ttl: 60_000 });
    await clock.advance(1_000);
  }
  assert.deepEqual(
    [kv.counts.list! - list, kv.counts.get! - get],
    [0, 5 + 5],
    "polls, and looks before renewals",
  );
  await there[Symbol.asyncDispose]();
  await following;
});

test("endpoints that are larger than a KV value are split", async () => {
  await onDisk(async ({ open }) => {
    await using here = open();
    await using there = open();
    const [endpoint] = greeter("1", "a").endpoints;
    const endpoints = Array.from({ length: 2_000 }, (_, i) => ({ ...endpoint!, name: `Greeter.M${i}` }));
    await here.register({ ...greeter("1", "a"), endpoints }, { ttl: 60_000 });
    assert.deepEqual((await there.getService("greeter"))[0]?.endpoints, endpoints);
  });
});

describe("a locked database", () => {
  for (
    const locked of [
      "database is locked",
      "database is locked\n\nCaused by:\n    Error code 517: database is locked",
      "database table is locked",
    ]
  ) {
    test(`is tried again, with jitter: ${JSON.stringify(locked)}`, async () => {
      const { clock, kv, open } = machine();
      await using registry = open();
      kv.failures.push(...Array.from({ length: 6 }, () => new Error(locked)));
      const registering = registry.register(greeter("1", "a"), { ttl: 60_000 });
      await clock.advance(2_000);
      await registering;
      assert.equal(kv.counts.set, 9, "six that failed, and the endpoints, the record and the revision");
      assert.deepEqual(nodesOf(await registry.getService("greeter")), ["a"]);
    });
  }

  test("a registry database that stays locked is an error before the timeout", async () => {
    const { clock, kv, open } = machine();
    await using registry = open({ timeout: 3_000 });
    kv.broken = new Error("database is locked");
    const asking = assert.rejects(
      registry.getService("greeter"),
      saying("unavailable", /"\(given\)" cannot be read: another process has had it locked for 3000 ms/),
    );
    await clock.advance(3_000);
    await asking;
    assert.ok(kv.counts.get! > 5 && kv.counts.get! < 60, `${kv.counts.get} tries`);
  });
});

test("a store that hangs causes an error when the timeout is over", async () => {
  const { clock, kv, open } = machine();
  await using registry = open();
  kv.silent = true;
  const asking = assert.rejects(
    registry.getService("greeter"),
    saying("unavailable", /has not answered within 10000 ms/),
  );
  await clock.advance(10_000);
  await asking;
  kv.silent = false;
  assert.deepEqual(await registry.getService("greeter"), []);
});

test("records that did not change are not read again", async () => {
  const { kv, open } = machine();
  await using registry = open();
  await registry.register(greeter("1", "a"), { ttl: 60_000 });
  const [first] = await registry.getService("greeter");
  const { list } = kv.counts;
  for (let i = 0; i < 5; i++) assert.deepEqual(await registry.getService("greeter"), [first]);
  assert.equal(kv.counts.list, list);
});

describe("a file that is no sound KV file says so, and what to do", () => {
  const remedy =
    /registry\.db" is damaged, or is no file of Deno KV \(.+\): stop the processes that use it, remove ".*registry\.db" and.*registry\.db-wal/;

  test("text", async () => {
    await onDisk(async ({ path, open }) => {
      await writeFile(path, "this is no database, it is text. ".repeat(200));
      await using registry = open();
      await assert.rejects(registry.getService("greeter"), saying("failed_precondition", remedy));
      await assert.rejects(registry.register(greeter("1", "a"), { ttl: 1_000 }), (error: Error) => {
        assert.doesNotMatch(error.message, /backtrace/i);
        return saying("failed_precondition", remedy)(error);
      });
    });
  });

  test("a database that was cut", async () => {
    await onDisk(async ({ path, open }) => {
      {
        await using registry = open();
        for (let i = 0; i < 50; i++) await registry.register(greeter("1", `n${i}`), { ttl: 60_000 });
      }
      await writeFile(path, (await readFile(path)).subarray(0, 5_000));
      await using registry = open();
      await assert.rejects(registry.getService("greeter"), saying("failed_precondition", remedy));
    });
  });

  test("a directory that is not there", async () => {
    await onDisk(async ({ path, open }) => {
      await using registry = open({ address: `${path}/not/there.db` });
      await assert.rejects(
        registry.getService("greeter"),
        saying("failed_precondition", /cannot be opened .*: its directory must exist.*--registry_address/),
      );
    });
  });
});

test("a missing package causes an error that says how to install it", async () => {
  const { open } = machine();
  const load = () => Promise.reject(new Error("Cannot find package '@deno/kv'\n at somewhere"));
  await using registry = open({ address: "registry.db", kv: (address) => openNpmKv(address, load) });
  await assert.rejects(
    registry.getService("greeter"),
    saying(
      "failed_precondition",
      "Deno" in globalThis
        ? /^Run Deno with --unstable-kv, [^@]*$/
        : /needs the package @deno\/kv\. Run: (?:npm install|bun add) @deno\/kv /,
    ),
  );
});

test("invalid options are rejected at once", () => {
  const { open } = machine();
  for (const value of [0, -1, Number.NaN, Infinity]) {
    assert.throws(() => open({ poll: value }), RangeError);
    assert.throws(() => open({ timeout: value }), RangeError);
  }
  assert.throws(() => open({ kv: openNpmKv }), /wants an address here: virtual has no files/);
});

for (const lost of [["-shm"], ["-wal"], [""], ["", "-wal", "-shm"]]) {
  const names = lost.map((end) => `registry.db${end}`);
  test(`a process opens the default file again once ${names} is deleted and created anew`, {
    skip: NEEDS_POSIX,
  }, () =>
    onDisk(async ({ path, open }) => {
      const paths = names.map((name) => join(path, "..", "muon", "denokv", name));
      const lines: string[] = [];
      const log = lineLogger((line) => lines.push(line), { level: "warn" });
      // SQLite shares the index between the connections of one process.
      await using first = open({ address: undefined, log });
      await using second = open({ address: undefined, log });
      await first.register(greeter("1", "a"), { ttl: 60_000 });
      await second.listServices();
      for (const path of paths) await rm(path);
      assert.deepEqual([nodesOf(await second.getService("greeter")), lines], [["a"], []]);
      // As a new process does.
      for (const path of paths) await writeFile(path, "");
      await until(() => /opening the registry again/.test(lines.join()));
      await first.register(greeter("1", "a"), { ttl: 60_000 });
      for (const path of paths) assert.ok((await stat(path)).size > 0, path);
      assert.deepEqual(nodesOf(await second.getService("greeter")), ["a"]);
    }));
}

test(
  "a named file is opened again once it is replaced, but not with a user's function or a relative path ",
  {
    skip: NEEDS_POSIX,
  },
  async () => {
    for (const [isOwn, isRelative, opens] of [[true, false, 2], [false, false, 1], [true, true, 1]]) {
      await onDisk(async ({ path, open }) => {
        let count = 0;
        const kv = (address) => (count++, openNpmKv(address));
        const system = ownSystem();
        const changes = isOwn && { openDenoKv: kv };
        await using registry = open({
          kv,
          address: isRelative ? relative(".", path) : path,
          system: { ...system, platform: { ...system.platform, ...changes } },
        });
        await registry.register(greeter("1", "a"), { ttl: 60_000 });
        for (const end of ["", "-wal", "-shm"]) await rm(path + end).then(() => writeFile(path + end, ""));
        await registry.listServices();
        assert.equal(count, opens);
      });
    }
  },
);
