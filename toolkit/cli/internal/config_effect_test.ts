/** What `muon config` says about the effect of a change on running services. */
// test: once
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import * as z from "zod";
import { connect, createService, Method, Service, SILENT, system } from "../../../mod.ts";
import { config } from "../../../os/config/config.ts";
import { versionNote } from "../../../os/config/live.ts";
import { assertGolden, runMuon } from "../../../tests/support/command.ts";

const schema = z.object({
  zip: z.string().default("10115"),
  rate: z.number().default(1),
  carrier: z.object({ pin: z.string().default("0000") }).prefault({}),
});

/** Starts a node of `shipping` for each set of variables. */
async function startShipping(nodes, settings = config("shipping", schema, { secrets: ["carrier.pin"] })) {
  const cleanup = new AsyncDisposableStack();
  const folder = await mkdtemp(join(tmpdir(), "muon-effect-"));
  cleanup.defer(() => rm(folder, { recursive: true, force: true }));
  const real = await system();
  const codeOf = (user, variables = {}) => ({
    registry: "file",
    registryAddress: join(folder, "nodes"),
    broker: "memory",
    settings: { kv: `sqlite:${join(folder, "kv.db")}` },
    system: {
      ...real,
      platform: {
        ...real.platform,
        stateDirectory: join(folder, user),
        env: (name) => variables[name],
        envNames: () => Object.keys(variables),
      },
    },
  });
  @Service("shipping", { uses: [settings] })
  class Shipping {
    @Method()
    ping() {}
  }
  for (const variables of nodes) {
    await cleanup.use(createService({ ...codeOf("ada", variables), log: SILENT }).handle(Shipping)).start();
  }
  return {
    folder,
    code: codeOf("ada"),
    /** Returns what the command prints below its table. */
    async muon(line, user = "ada") {
      const output = await runMuon(`config ${line} --author ada --timeout 30s`, { code: codeOf(user) });
      return `$ muon config ${line}\n${output.replace(/^(CONFIG .*|No settings.*|\S+ {2,}\d+ .*)\n/gm, "")}`;
    },
    doctor: () => runMuon("doctor --timeout 30s", { code: codeOf("ada") }),
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  };
}

test("a change prints what the nodes use, or why they ignore it", async () => {
  await using shipping = await startShipping([{}, { SHIPPING_RATE: "7" }]);
  const outputs = [];
  for (
    const line of [
      "set shipping zip=20095",
      `set shipping 'zip="20095"'`,
      `set shipping 'zip="20095"'`,
      "set shipping rate=2",
      "set shipping rat=3",
      "unset shipping rat zip",
      "set shipping carrier.pin=s3cret",
      "rollback shipping 2",
      "rollback shipping 2",
      "set shiping rate=2",
      "set shipping@staging rate=2",
    ]
  ) outputs.push(await shipping.muon(line));
  assertGolden("real/config_effect", outputs.join("\n"));
});

test("a change exits with 1 if a running node does not take it", async () => {
  await using shipping = await startShipping([{}, { SHIPPING_RATE: "7" }]);
  for (
    const [line, isTaken] of [
      [`set shipping 'zip="1"'`, true],
      ["set shipping rate=2", false],
      ["set shipping rat=2", false],
      ["set shipping zip=2", false],
      ["unset shipping zip rat rate", true],
      ["set other rate=2", true],
      [`set shipping 'zip="3"' --kv 'sqlite:${join(shipping.folder, "other.db")}'`, false],
    ]
  ) assert.equal(/^exit (\d+)/m.exec(await shipping.muon(line))?.[1], isTaken ? undefined : "1", line);
});

test("a change says that the nodes of another user do not show their settings", async () => {
  await using shipping = await startShipping([{}]);
  assert.match(
    await shipping.muon("set shipping rate=2", "bob"),
    /^shipping does not show its settings: Only the user/m,
  );
});

test("a change does not take a service that cannot be reached for one without the config", async () => {
  await using shipping = await startShipping([]);
  await using mesh = await connect(shipping.code);
  const node = { id: "shipping-1", address: "127.0.0.1:1", metadata: { server: "muon", muon: "ws" } };
  await mesh.registry.register({
    name: "shipping",
    version: "1",
    metadata: {},
    endpoints: [],
    nodes: [node],
  }, { ttl: 60_000 });
  assert.match(await shipping.muon("set shipping rate=2"), /^shipping could not be asked: /m);
});

test("the advice for a wrong setting of an environment names only that environment", async () => {
  await using shipping = await startShipping([{ MUON_ENVIRONMENT: "staging" }]);
  const output = await shipping.muon("set shipping@staging zip=1");
  assert.deepEqual(output.match(/run muon config set \S+( --shared)?/g), [
    "run muon config set shipping@staging",
  ]);
});

test("a node of an earlier release, which reports no version, is not blamed for a change of another environment", async () => {
  const current = config("shipping", schema);
  const report = async (live) =>
    (await current.report(live)).map((fact) =>
      fact.name === "config store" ? { ...fact, note: undefined } : fact
    );
  await using shipping = await startShipping([{}], { ...current, report });
  const output = await shipping.muon("set shipping@staging rate=2");
  assert.match(output, /^shipping uses nothing of this environment/m);
  assert.doesNotMatch(output, /not the stored value/);
});

test("a change waits for a node whose schema takes a while", async () => {
  let pause = 0;
  const slow = schema.refine(() => new Promise((resolve) => setTimeout(resolve, pause, true)));
  await using shipping = await startShipping([{}], config("shipping", slow));
  pause = 700;
  assert.match(await shipping.muon("set shipping rate=2"), /^shipping uses rate=2$/m);
});

test("a change gives up on a node that does not read it", async () => {
  const current = config("shipping", schema);
  const report = async (live) =>
    (await current.report(live)).map((fact) =>
      fact.name === "config store" ? { ...fact, note: versionNote("shipping", 0) } : fact
    );
  await using shipping = await startShipping([{}], { ...current, report });
  assert.match(
    await shipping.muon("set shipping rate=3"),
    /^shipping has not read the change yet$[^]*^exit 1/m,
  );
});

test("muon doctor names an ignored change with its reason, until the setting is repaired", async () => {
  await using shipping = await startShipping([{}]);
  await shipping.muon("set shipping zip=20095");
  const output = await shipping.doctor();
  assert.match(
    output,
    /^! a change of the config shipping is ignored by shipping: .*zip.*\n +→ muon get shipping$/m,
  );
  assert.doesNotMatch(output, /^exit/m);
  await shipping.muon("unset shipping zip");
  assert.doesNotMatch(await shipping.doctor(), /ignored/);
});
