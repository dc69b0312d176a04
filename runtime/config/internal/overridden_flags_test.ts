import assert from "node:assert/strict";
import { test } from "node:test";
import { createService } from "../../../mod.ts";
import { BUILT_IN } from "../../../preset.ts";
import { inMemory } from "../../../testing.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { utf8 } from "../../base/util/bytes.ts";
import { readSettings, withSettings } from "./flags.ts";
import { PluginCatalog } from "../plugin_catalog.ts";

async function read(code, { args = [], env = {}, file = {} } = {}) {
  const { platform } = createVirtualSystem({ args, env: { MUON_CONFIG_FILE: "/etc/a.json", ...env } });
  await platform.files.makeDirectory("/etc");
  await platform.files.writeAtomic("/etc/a.json", utf8(JSON.stringify(file)));
  const catalog = new PluginCatalog({ platform, builtIn: BUILT_IN, options: code });
  const settings = await readSettings(platform, { args: true, scope: "service", catalog, code });
  return { ...settings, options: withSettings(code, settings) };
}

test("code overrides the flags in overrideFlags, from every source, and no others", async () => {
  const code = { name: "code", version: "code", id: "code", address: ":1" };
  const machine = {
    args: ["--server_name=flag", "--server_address=:2"],
    env: { MICRO_SERVER_VERSION: "variable" },
    file: { server_id: "file" },
  };
  const shown = ({ options: { name, version, id, address } }) => [name, version, id, address];
  assert.deepEqual(shown(await read(code, machine)), ["flag", "variable", "file", ":2"]);
  const settings = await read(
    { ...code, overrideFlags: ["server_name", "server_version", "server_id"] },
    machine,
  );
  assert.deepEqual(shown(settings), ["code", "code", "code", ":2"]);
  assert.deepEqual(
    settings.notes,
    ["--server_name", "MICRO_SERVER_VERSION", '"server_id" in /etc/a.json']
      .map((from) => `${from} has no effect: the program overrides it`),
  );
});

test("the note says so if code overrides a flag without a value of its own", async () => {
  const { notes } = await read({ overrideFlags: ["server_address"] }, { args: ["--server_address=:2"] });
  assert.match(notes.join(), /overrides it, and has no option address, so the default applies/);
});

test("an overridden registry does not get the address of another one", async () => {
  const { options, notes } = await read({ registry: "memory", overrideFlags: ["registry"] }, {
    args: ["--registry=consul", "--registry_address=127.0.0.1:1"],
    env: { MICRO_REGISTRY: "unknown" },
  });
  assert.deepEqual([options.registry.plugin.name, options.registry.settings.address], ["memory", undefined]);
  assert.equal(notes.length, 2);
});

test("stores, the call policy, TLS files and the config file can be overridden", async () => {
  const { options, resources } = await read({
    settings: { kv: "memory:", size: "1" },
    policy: { retries: 7 },
    overrideFlags: ["kv", "client_retries", "tls_cert_file", "config_file"],
  }, {
    args: ["--kv=a:", "--setting=kv=b:", "--setting=size=2", "--client_retries=1", "--tls_cert_file=/none"],
    env: { MUON_KV: "c:" },
    file: { server_id: "file" },
  });
  assert.deepEqual([resources.setting("kv").value, resources.setting("size").value], ["memory:", "2"]);
  assert.deepEqual([options.policy, options.tls, options.id], [{ retries: 7 }, undefined, undefined]);
});

test("overrideFlags takes only a list of muon's flags", async () => {
  await assert.rejects(read({ overrideFlags: ["address"] }), /did you mean "server_address"/);
  await assert.rejects(read({ overrideFlags: ["regstry"] }), /did you mean "registry"/);
  await assert.rejects(read({ overrideFlags: "registry" }), /must be an array/);
});

test("0 for --register_ttl and --register_interval means that they are not set", async () => {
  const { options, origins } = await read({ registerInterval: 5_000 }, {
    args: ["--register_ttl=0"],
    env: { MICRO_REGISTER_INTERVAL: "0" },
  });
  assert.deepEqual([options.registerTtl, options.registerInterval], [undefined, 5_000]);
  assert.ok(!origins.has("registerTtl"));
});

test("so does 0 in code, and a short ttl needs no interval", async () => {
  for (const times of [{ registerTtl: 0 }, { registerInterval: 0 }, { registerTtl: 30_000 }]) {
    await using service = createService({
      ...inMemory({ isolated: true }),
      name: "shop",
      logLevel: "error",
      ...times,
    });
    await service.start();
    assert.equal((await service.registry.getService("shop")).length, 1);
  }
});
