/** What the released commits wrote to registries and to the wire. They wrote the fixtures, on a virtual machine. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import semver from "semver";
import manifest from "../../package.json" with { type: "json" };
import { Method, Service } from "../../edge/mod.ts";
import { connect, createService, MuonError, SILENT } from "../../mod.ts";
import { FLAGS } from "../../runtime/config/internal/flag_table.ts";
import { helpText } from "../../runtime/config/help.ts";
import { createDenoKvRegistry } from "../../runtime/registry/denokv/denokv.ts";
import { createFileRegistry } from "../../runtime/registry/file/file.ts";
import { SWEEP_AFTER, Sweeper } from "../../runtime/registry/file/sweeper.ts";
import type { DenoKvKey, DenoKvStore } from "../../runtime/base/system/kv_store.ts";
import { errorOfBody } from "../../runtime/transport/http/errors.ts";
import { readEnd } from "../../runtime/transport/http/stream_end.ts";
import { CONNECT_STREAM } from "../../runtime/transport/http/stream_protocol.ts";
import { looseText, utf8 } from "../../runtime/base/util/bytes.ts";
import { createVirtualSystem, VirtualClock } from "../../testing.ts";
import { main } from "../../toolkit/cli/main.ts";
import first from "../fixtures/releases/216e56d.json" with { type: "json" };
import second from "../fixtures/releases/d510b07.json" with { type: "json" };
import { openEdge } from "../support/edge.ts";

const { record } = first;
const ttl = 60_000;

describe("registry records", () => {
  async function machine(written: Record<string, string>, directory = "/registry") {
    const clock = new VirtualClock();
    const system = createVirtualSystem({ clock, seed: 1 });
    const { files } = system.platform;
    for (const path of [directory, `${directory}/endpoints`]) {
      await files.makeDirectory(path, { mode: 0o700 });
    }
    for (const [name, text] of Object.entries(written)) {
      await files.writeAtomic(`${directory}/${name}`, utf8(text));
    }
    return { clock, system, files, directory };
  }

  function kvWith(entries: { key: DenoKvKey; value: string }[]): DenoKvStore {
    const below = (prefix: DenoKvKey) =>
      entries.filter(({ key }) => prefix.every((part, at) => key[at] === part))
        .map(({ key, value }) => ({ key, value: utf8(value), versionstamp: "1" }));
    return {
      get: (key) => Promise.resolve(below(key)[0] ?? { key, value: null, versionstamp: null }),
      async *list({ prefix }) {
        yield* below(prefix);
      },
      set: (key, value) => Promise.resolve(entries.push({ key, value: looseText(value) })),
      delete: () => assert.fail("nothing is deleted"),
      close() {},
    };
  }

  test("are read whole, from files and from Deno KV, until they expire", async () => {
    const { system, clock, directory } = await machine(second.files);
    await using file = createFileRegistry({ system, directory });
    await using kv = createDenoKvRegistry({ system, kv: kvWith(second.kv) });
    for (const registry of [file, kv]) {
      assert.deepEqual(await registry.getService("greeter"), [second.record]);
    }
    await clock.advance(ttl);
    for (const registry of [file, kv]) assert.deepEqual(await registry.getService("greeter"), []);
  });

  test("are written to Deno KV in the recorded format", async () => {
    const { system } = await machine({});
    const entries: typeof second.kv = [];
    await using registry = createDenoKvRegistry({ system, kv: kvWith(entries) });
    await registry.register(record, { ttl });
    assert.deepEqual(entries, second.kv);
  });

  test("a newer format is reported, and stays as it is", async () => {
    const newer = Object.entries(second.files).map((
      [name, text],
    ) => [name, text.replace('registry":2', 'registry":3')]);
    const { system, clock, files, directory } = await machine(Object.fromEntries(newer));
    await using registry = createFileRegistry({ system, directory });
    await using mesh = await connect({ system, registry, broker: "memory", log: SILENT });
    await assert.rejects(async () => await mesh.call("greeter", "Greeter.Hello", {}, { retries: 0 }), {
      detail: /Cannot read its record \/registry\/greeter@.*: it has format 3, .*: update this program$/,
    });
    for (const line of ["call greeter hello", "list", "doctor"]) {
      let output = "";
      const out = (text: string) => void (output += text);
      const { signal } = new AbortController();
      const io = { out, err: out, json: false, terminal: false, width: Infinity, colour: false, signal };
      await main(line.split(" "), { ...io, async *input() {} }, {
        system,
        code: { registry, broker: "memory" },
      });
      assert.match(output, /it has format 3/);
      assert.doesNotMatch(output, /start (a|the) service/i);
    }
    const refusal = { status: "failed_precondition", detail: /format 3/ };
    await assert.rejects(registry.register(record, { ttl }), refusal);
    await assert.rejects(registry.deregister(record), refusal);
    const sweeper = new Sweeper({ path: directory, files, clock, log: SILENT });
    await sweeper.sweep();
    await clock.advance(2 * SWEEP_AFTER);
    await sweeper.sweep();
    for (const [name, text] of newer) assert.deepEqual(await files.read(`${directory}/${name}`), utf8(text!));
  });
});

describe("a flag that came after a release", () => {
  const later = Object.keys(FLAGS).filter((name) => FLAGS[name].yields);

  test("yields, as a program may have the name", () => {
    assert.equal(
      Object.keys(FLAGS).length - later.length,
      47,
      "d510b07 has so many flags: give yours yields: true",
    );
  });

  test("is replaced by the program's own, which muon does not read", async () => {
    for (const name of later) {
      const flags = { [name]: { type: "number", help: "mine" } };
      const system = createVirtualSystem({ args: [`--${name}=7`] });
      let seen;
      const action = async (values, { connect }) => {
        await using mesh = await connect();
        const read = { name: "both", open: ({ setting }) => [setting(name), setting(`--${name}`, "none")] };
        seen = [values[name], ...mesh.use(read)];
        return false;
      };
      await createService({ registry: "memory", broker: "memory", log: SILENT, system, flags, action }).run();
      assert.deepEqual(seen, [7, "7", "none"]);
      const names = { registry: [], broker: [], transport: [], selector: [] };
      assert.equal(
        helpText({ own: flags, catalog: { names, plugins: [] }, options: {} }).split(`--${name} `).length,
        2,
      );
    }
  });
});

test("an install without a lock file gets no new major version of Hono, whose API routes use", () => {
  for (const { hono } of [manifest.dependencies, manifest.peerDependencies]) {
    assert.ok(semver.subset(hono, "^4 || ^5"), `hono@${hono} would break the routes of existing programs`);
  }
});

describe("errors over HTTP", () => {
  test("without muon-error, its fields are read from the body", () => {
    const errors = [
      errorOfBody(utf8(JSON.stringify(first.error)), new Response(null, { status: 503 }), {}),
      readEnd(CONNECT_STREAM, utf8(JSON.stringify({ error: first.error })), {}).error!,
    ];
    for (const { id, code, notProcessed } of errors) {
      assert.deepEqual([id, code, notProcessed], ["shop", 599, true]);
    }
  });

  test("the body has the fields, except for Connect's clients", async () => {
    @Service("shop")
    class Shop {
      @Method()
      buy(): void {
        throw new MuonError("unavailable", "busy", { id: "shop", code: 599 });
      }
    }
    const { fetch } = openEdge(Shop, { log: SILENT });
    const post = async (method: string, headers: Record<string, string>) => {
      const init = {
        method: "POST",
        body: "{}",
        headers: { "content-type": "application/json", ...headers },
      };
      return await (await fetch(new Request(`http://localhost/shop.Shop/${method}`, init))).json();
    };
    const version = { "connect-protocol-version": "1" };
    assert.deepEqual(await post("Buy", version), { code: "unavailable", message: "busy" });
    for (const headers of [{}, { ...version, accept: "application/json, application/connect+json" }]) {
      const { notRun } = await post("None", headers);
      assert.deepEqual({ ...await post("Buy", headers), notRun }, first.error);
    }
  });
});
