/** The record of a database is in the registry, but it is no service. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { connect, createService, SILENT, system } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { runMuon } from "../../tests/support/command.ts";
import { startNotes } from "../../tests/support/notes.ts";
import { Catalog } from "../../web/gateway/catalog.ts";
import { readCommandLine } from "../process/command_line.ts";
import { MeshMonitor } from "../dashboard/monitor.ts";

const NAME = "go.micro.db.shop";

test("no command, page, gateway or client dials a database", async () => {
  await using world = await startNotes();
  let dialled = 0;
  const database = createServer((socket) => (dialled++, socket.destroy())).listen(0, "127.0.0.1");
  await once(database, "listening");
  using _ = { [Symbol.dispose]: () => void database.close() };
  const address = `127.0.0.1:${(database.address() as AddressInfo).port}`;
  const nodes = [{ id: "primary", address, metadata: { driver: "mysql" } }];
  const record = { name: NAME, version: "latest", metadata: {}, endpoints: [], nodes };
  await world.mesh.registry.register(record, { ttl: 600_000 });

  await until(async () => (await runMuon("list", world)).includes(NAME));
  for (const command of ["health", "doctor", "stats", "logs", "events", "trace", `get ${NAME}`]) {
    const output = await runMuon(command, world);
    assert.equal(dialled, 0, command);
    assert.doesNotMatch(output, /^exit \d/m, command);
  }
  for (const command of [`health ${NAME}`, `call ${NAME} Debug.Health`]) {
    assert.match(await runMuon(command, world), /is a database, not a service/, command);
  }
  await assert.rejects(world.mesh.call(NAME, "Db.Read", {}).then(), { status: "failed_precondition" });

  await using catalog = await Catalog.open({ mesh: world.mesh, clock: (await system()).clock });
  assert.deepEqual(catalog.recordsOf(NAME), []);
  await using line = await readCommandLine([], { flags: {}, code: world.code });
  await using monitor = new MeshMonitor(line);
  const updates = [];
  using _page = monitor.listen((update) => void updates.push(JSON.parse(update)));
  const { nodes: shown } = await until(() => updates.find(({ nodes }) => nodes?.length > 0));
  assert.deepEqual(shown.map(({ service }) => service), ["acme.notes"]);
  assert.equal(dialled, 0);
});

test("a service with such a name is still called", async () => {
  const definition = {
    ...{ name: NAME, version: "1", handler: "Db", metadata: {}, forward: [], subscriptions: [] },
    endpoints: [{ name: "Db.Read", member: "read", idempotent: true }],
  };
  await using service = createService({ ...inMemory(), log: SILENT }).handle(definition, {
    read: () => "row",
  });
  await service.start();
  await using mesh = await connect({ ...inMemory(), log: SILENT });
  assert.equal(await mesh.call(NAME, "Db.Read", {}), "row");
});
