/** What docs/alerts.yml names exists. The long tests beside this file run the rules. */
// test: once
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { parse } from "yaml";
import * as z from "zod";
import {
  createService,
  fetchHandler,
  Method,
  MuonError,
  Service,
  SILENT,
  Subscribe,
  system,
  topic,
} from "../../../mod.ts";
import { config, event, Every, kv, Workflow } from "../../../os/mod.ts";
import { isCallersMistake } from "../../../runtime/base/model/call_stats.ts";
import { STATUSES } from "../../../runtime/base/model/status.ts";
import { inMemory } from "../../../testing.ts";
import { COMMANDS } from "../../../toolkit/cli/commands.ts";
import { RequestStats } from "../../../toolkit/serving/request_stats.ts";
import { defineWeb } from "../../../web/site/mod.ts";
import { fragileStore } from "../../support/fakes/fragile_store.ts";
import { ROOT } from "../../../tools/runtimes.ts";

const [{ rules }] = parse(readFileSync(join(ROOT, "docs", "alerts.yml"), "utf8")).groups;
const expressions = rules.map(({ expr }) => expr).join("\n");

@Service("shop", { uses: [config("prices", z.object({}))] })
class Shop {
  @Method()
  buy() {}

  @Method()
  reserve() {
    throw new MuonError("failed_precondition", "sold out");
  }

  @Subscribe("sold", { queue: "shop" })
  sold() {}

  @Every(3_600_000)
  sweep() {}

  @Workflow({ input: z.number() })
  settle() {}
}

test("each metric of the rules is one that muon writes", async () => {
  await using service = createService({
    ...inMemory(),
    log: SILENT,
    web: defineWeb({}),
    plugins: [fragileStore],
    settings: { kv: "fragile:" },
  }).handle(Shop);
  fetchHandler(service);
  await service.start();
  await service.client<Shop>("shop").buy();
  await assert.rejects(service.client<Shop>("shop").reserve());
  await service.publish("sold", 1);
  await service.use(kv("notes", z.number())).set("a", 1, { publish: event(topic("sold", z.number()), 1) });
  const ofGateway = new RequestStats((await system()).clock);
  await ofGateway.count({}, () => new Response());
  const written = new Set((await service.metrics() + ofGateway.metrics()).match(/^\w+/gm));
  assert.deepEqual(expressions.match(/\b(muon|process)_\w+/g).filter((name) => !written.has(name)), []);
});

test("the rules leave out exactly the mistakes of callers", () => {
  const lists = [...expressions.matchAll(/(?:requests|published)_total\{.*status!~"(.*?)"/g)];
  assert.ok(lists.length > 0);
  for (const [, list] of lists) {
    assert.deepEqual(list.split("|").sort(), ["ok", ...STATUSES.filter(isCallersMistake)].sort());
  }
});

test("each alert names a command of muon", () => {
  const names = COMMANDS.map(({ name }) => name);
  for (const { alert, annotations } of rules) {
    assert.ok(names.includes(/^muon (\w+)/.exec(annotations.command)?.[1]), alert);
  }
});
