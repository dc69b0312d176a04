import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, Method, MuonError, Service, SILENT, Subscribe } from "../../../mod.ts";

let failures = 0;
let done = Promise.withResolvers<void>();

@Service("metered.shop")
class Shop {
  @Method({ output: z.string(), idempotent: true })
  find() {
    if (failures-- > 0) throw new MuonError("not_found", "no such order");
    return "found";
  }

  @Method({ output: z.number() })
  async *list() {
    yield 1;
    yield 2;
  }

  @Subscribe("metered.sold", { queue: "stock", durable: false })
  sold(event: unknown) {
    if (event === "odd") return { deadLetter: "no such item" };
    done.resolve();
  }
}

const memory = { registry: "memory", broker: "memory", log: SILENT } as const;

/** The samples of a scrape, by name and labels. */
function samples(text: string): ReadonlyMap<string, number> {
  assert.ok(text.endsWith("\n"));
  const names = [...text.matchAll(/^# TYPE (\S+)/gm)].map(([, name]) => name);
  assert.equal(new Set(names).size, names.length, "each family is there once");
  return new Map(
    text.split("\n").filter((line) => line !== "" && !line.startsWith("#")).map((line) => {
      const at = line.lastIndexOf(" ");
      return [line.slice(0, at), Number(line.slice(at + 1))];
    }),
  );
}

test("metrics have calls served and made by status, events and dead letters", async () => {
  const service = createService(memory).handle(Shop);
  await service.start();
  await using mesh = await connect(memory);
  const shop = mesh.client<Shop>("metered.shop");
  failures = 1;
  await assert.rejects(async () => await shop.find(), { status: "not_found" });
  assert.equal(await shop.find(), "found");
  await Array.fromAsync(shop.list());
  await assert.rejects(async () => await mesh.call("metered.shop", "Shop.Nope"), { status: "unimplemented" });
  done = Promise.withResolvers();
  await service.publish("metered.sold", "odd");
  await service.publish("metered.sold", "shoe");
  await done.promise;

  const served = samples(await (await fetch(`http://${service.address}/metrics`)).text());
  assert.deepEqual([...samples(await service.metrics()).keys()], [...served.keys()]);
  const made = samples(await mesh.metrics());
  const expected = (side: "server" | "client") => ({
    [`muon_${side}_requests_total{service="metered.shop",endpoint="Shop.Find",status="ok"}`]: 1,
    [`muon_${side}_requests_total{service="metered.shop",endpoint="Shop.Find",status="not_found"}`]: 1,
    [`muon_${side}_requests_total{service="metered.shop",endpoint="Shop.List",status="ok"}`]: 1,
    [`muon_${side}_requests_total{service="metered.shop",endpoint="Shop.List",status="internal"}`]: 0,
    [`muon_${side}_request_duration_seconds_count{service="metered.shop",endpoint="Shop.Find"}`]: 2,
  });
  const events = 'service="metered.shop",topic="metered.sold",queue="stock"';
  for (
    const [name, value] of Object.entries({
      ...expected("server"),
      'muon_server_requests_total{service="metered.shop",endpoint="unknown",status="unimplemented"}': 1,
      'muon_events_published_total{topic="metered.sold",status="ok"}': 2,
      'muon_events_published_total{topic="metered.sold",status="internal"}': 0,
      [`muon_events_handled_total{${events},result="ok"}`]: 1,
      [`muon_events_handled_total{${events},result="dead_letter"}`]: 1,
      [`muon_event_redeliveries_total{${events}}`]: 0,
      [`muon_event_duration_seconds_count{${events}}`]: 2,
      muon_dead_letters_total: 1,
      muon_dead_letters: 1,
    })
  ) assert.equal(served.get(name), value, name);
  for (const [name, value] of Object.entries(expected("client"))) assert.equal(made.get(name), value, name);
  await service.stop();
});

test("retries and ejections are counted, and callers cannot create unlimited series", async () => {
  const service = createService(memory).handle(Shop);
  const other = createService(memory).handle(Shop);
  await service.start();
  await other.start();
  await using mesh = await connect({ ...memory, policy: { retries: 5 } });
  const shop = mesh.client<Shop>("metered.shop");
  // One of the two nodes is gone without having said so.
  const [record] = await mesh.registry.getService("metered.shop");
  const gone = record!.nodes.find(({ address }) => address === other.address)!;
  await other.stop();
  await mesh.registry.register({ ...record!, nodes: [gone] }, { ttl: 60_000 });
  for (let i = 0; i < 20; i++) await shop.find();
  const counted = samples(await mesh.metrics());
  assert.ok(counted.get('muon_client_retries_total{service="metered.shop",endpoint="Shop.Find"}')! > 0);
  assert.ok(counted.get('muon_client_ejections_total{service="metered.shop"}')! > 0);
  const before = counted.size;
  for (let i = 0; i < 300; i++) {
    const call = mesh.call("metered.shop", `Shop.Garbage${i}`, undefined, { retries: 0 });
    await assert.rejects(async () => await call, { status: "unimplemented" });
  }
  const after = samples(await mesh.metrics());
  assert.ok(
    after.get('muon_client_requests_total{service="other",endpoint="other",status="unimplemented"}')! >= 200,
  );
  assert.ok(after.size - before < 102 * 25, String(after.size));
  const served = samples(await service.metrics());
  assert.equal([...served.keys()].filter((name) => name.includes("Garbage")).length, 0);
  await service.stop();
});
