/**
 * Tests that events outlive `kill -9` of those who publish and handle them, in three processes on three runtimes.
 *
 * @module
 */

import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { connect, type Mesh, SILENT } from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { currentRuntime, type Runtime, RUNTIMES } from "../../../tools/runtimes.ts";
import { type Server, startServer } from "../../../tools/servers/server.ts";
import type { ServerName } from "../../../tools/servers/servers.ts";
import { type Spawned, spawnOn } from "../processes.ts";
import { ifApplicable, notApplicable } from "../../../testing/conformance/not_applicable.ts";

const [one, two] = RUNTIMES.filter((runtime) => runtime !== currentRuntime()) as [Runtime, Runtime];

/** The broker under test. */
export interface KeptEvents {
  /** For the title. */
  readonly name: string;
  /** Its server, and the name that `--broker` takes. @default {the default broker, which has no server} */
  readonly server?: ServerName;
  readonly broker?: string;
}

/** Where the programs of a test find each other. */
interface World extends AsyncDisposable {
  readonly mesh: Mesh;
  readonly env: Readonly<Record<string, string>>;
  readonly server: Server | undefined;
}

async function open({ server: kind, broker: name }: KeptEvents): Promise<World> {
  const directory = await mkdtemp(join(tmpdir(), "muon-kept-"));
  const server = kind === undefined ? undefined : await startServer(kind);
  const broker = server === undefined ? undefined : `${name}://${server.address}`;
  const mesh = await connect({ registryAddress: directory, broker, log: SILENT });
  return {
    mesh,
    server,
    env: { MICRO_REGISTRY_ADDRESS: directory, ...(broker === undefined ? {} : { MICRO_BROKER: broker }) },
    async [Symbol.asyncDispose]() {
      await mesh[Symbol.asyncDispose]();
      await server?.[Symbol.asyncDispose]();
      await rm(directory, { recursive: true, force: true });
    },
  };
}

/** Numbers that a program has said behind a word. */
function said(program: Spawned, word: string): Set<number> {
  return new Set(
    [...program.stdout.matchAll(new RegExp(`^${word} (\\d+)\\.$`, "gm"))].map(([, n]) => Number(n)),
  );
}

/** Defines the tests. */
export function testKeptEvents(broker: KeptEvents): void {
  describe(`events with ${broker.name}`, { skip: skipOf(broker) }, () => {
    let world: World;
    before(async () => {
      world = await open(broker);
    });
    after(() => world[Symbol.asyncDispose]());

    test("are handled after the only member of their queue was killed and started again", async () => {
      const { env, mesh } = world;
      await using dying = spawnOn(one, "tests/fixtures/member.ts", { env: { ...env, HELD: "1" } });
      await dying.ready(/address +127/);
      const count = 200;
      const publish = async (from: number) => {
        for (let n = from; n < from + count / 2; n++) {
          assert.equal((await mesh.publish("work", { n })).accepted, 1);
        }
      };
      await publish(0);
      await dying.stop("SIGKILL");
      await publish(count / 2);
      await using next = spawnOn(two, "tests/fixtures/member.ts", { env });
      await until(() => said(next, "handled").size === count, { what: "all events" });
      assert.equal(await next.stop("SIGTERM"), 0);
      assert.doesNotMatch(next.stderr, /given up|error/i);
    });

    test("are there if publish resolved before their publisher was killed", async () => {
      const { env, mesh } = world;
      await using publisher = spawnOn(two, "tests/fixtures/publisher.ts", { env });
      await until(() => said(publisher, "published").size > 200, { what: "some events" });
      await publisher.stop("SIGKILL");
      const kept = new Set<number>();
      for await (const { event, metadata } of mesh.read("work")) {
        if (metadata.has("lane")) kept.add((event as { n: number }).n);
      }
      const lost = [...said(publisher, "published")].filter((n) => !kept.has(n));
      assert.deepEqual(lost, []);
    });

    test(
      "are handled if publish resolved before the server was killed and started again",
      ifApplicable(async () => {
        const { env, server } = world;
        if (server === undefined) notApplicable("the broker has no server");
        await using member = spawnOn(one, "tests/fixtures/member.ts", { env });
        await member.ready(/address +127/);
        await using publisher = spawnOn(two, "tests/fixtures/publisher.ts", { env });
        for (let kills = 1; kills <= 3; kills++) {
          const before = said(publisher, "published").size;
          await until(() => said(publisher, "published").size > before + 200, { what: "more events" });
          await server.kill();
          await server.restart();
        }
        const before = said(publisher, "published").size;
        await until(() => said(publisher, "published").size > before, {
          what: "events of the restarted server",
        });
        await publisher.stop("SIGKILL");
        const missing = () => {
          const handled = said(member, "handled");
          return [...said(publisher, "published")].filter((n) => !handled.has(n));
        };
        await until(() => missing().length === 0, { what: "all events" });
        assert.equal(await member.stop("SIGTERM"), 0);
      }),
    );
  });
}

function skipOf({ server }: KeptEvents): string | false {
  return server === undefined ? false : without(server);
}

/** Defines a test that takes longer than a minute. */
export function testFrozenMember(broker: KeptEvents): void {
  test(`events with ${broker.name} go to another member while one is frozen for a minute`, {
    skip: skipOf(broker),
  }, async () => {
    await using world = await open(broker);
    const { env, mesh } = world;
    await using frozen = spawnOn(one, "tests/fixtures/member.ts", { env: { ...env, HELD: "1" } });
    await frozen.ready(/address +127/);
    const count = 300;
    const publish = async (from: number) => {
      for (let n = from; n < from + count / 3; n++) await mesh.publish("work", { n });
    };
    await publish(0);
    frozen.signal("SIGSTOP");
    await using member = spawnOn(two, "tests/fixtures/member.ts", { env });
    await publish(count / 3);
    const handled = () => said(member, "handled").size;
    await until(() => handled() === 2 * count / 3, { what: "all events at the other member" });
    await new Promise((resolve) => setTimeout(resolve, 60_000));
    frozen.signal("SIGCONT");
    frozen.write("go\n");
    await publish(2 * count / 3);
    await until(() => new Set([...said(member, "handled"), ...said(frozen, "handled")]).size === count, {
      what: "the rest",
    });
    assert.equal(await frozen.stop("SIGTERM"), 0);
    assert.equal(await member.stop("SIGTERM"), 0);
  });
}
