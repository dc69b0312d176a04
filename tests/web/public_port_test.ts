/** What strangers get to see of a service. */
// test: every runtime
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { connect, createService } from "../../mod.ts";
import { jsonLogger } from "../../runtime/base/log/log.ts";
import { definition } from "../support/worlds/service_world.ts";
import { defineWeb } from "../../web/site/mod.ts";

const memory = { registry: "memory", broker: "memory" } as const;

test("the public port serves only the site, and closes after the last response", async () => {
  const entered = Promise.withResolvers<void>();
  const release = Promise.withResolvers<void>();
  const app = new Hono().get("/", (c) => c.text("welcome")).get("/slow", async (c) => {
    entered.resolve();
    await release.promise;
    return c.text("done");
  });
  const web = defineWeb({ app });
  const service = createService({ ...memory, log: jsonLogger(() => {}), web, publicAddress: "127.0.0.1:0" })
    .handle(definition, { hello: () => "hi", hang: () => {} })
    .app((own) => own.get("/inner", (c) => c.text("inner")));
  await service.start();
  const status = async (address: string | undefined, path: string, method = "GET") => {
    const answer = await fetch(`http://${address}${path}`, { method });
    await answer.body?.cancel();
    return answer.status;
  };
  assert.equal(await status(service.publicAddress, "/"), 200);
  for (const path of ["/metrics", "/inner", "/healthz", "/readyz"]) {
    assert.equal(await status(service.address, path), 200);
    assert.equal(await status(service.publicAddress, path), path.endsWith("z") ? 200 : 404);
  }
  for (const path of ["/greeter.Greeter/Hello", "/greeter.Debug/Describe", "/"]) {
    assert.equal(await status(service.publicAddress, path, "POST"), 404);
  }
  await using mesh = await connect(memory);
  const call = mesh.call("greeter", "Greeter.Hello", undefined, {
    address: service.publicAddress!,
    retries: 0,
  });
  await assert.rejects(async () => await call, /WebSocket/);

  const slow = fetch(`http://${service.publicAddress}/slow`);
  await entered.promise;
  const stopped = service.stop();
  release.resolve();
  assert.equal(await (await slow).text(), "done");
  await stopped;
  await assert.rejects(fetch(`http://127.0.0.1:${new URL((await slow).url).port}/`));
});

test("the public port needs TLS or --insecure beyond loopback", async () => {
  const start = async (options: object) => {
    const service = createService({
      ...memory,
      log: jsonLogger(() => {}),
      web: defineWeb({ hosts: [] }),
      ...options,
    })
      .handle(definition, { hello: () => "hi", hang: () => {} });
    await service.start();
    return service;
  };
  await assert.rejects(start({ publicAddress: "0.0.0.0:0" }), /0\.0\.0\.0:0.*without TLS.*load balancer/);
  const service = await start({ publicAddress: "0.0.0.0:0", insecure: true });
  assert.match(service.publicAddress!, /^0\.0\.0\.0:/);
  await service.stop();
});

test("over HTTP, the text of an error that is not a MuonError is only in the log", async () => {
  const lines: string[] = [];
  const service = createService({ ...memory, log: jsonLogger((line) => lines.push(line)) }).handle(
    definition,
    {
      hello: () => {
        throw new Error("no such file /srv/secret.json");
      },
      hang: () => {},
    },
  );
  await service.start();
  const answer = await fetch(`http://${service.address}/greeter.Greeter/Hello`, { method: "POST" });
  const { code, message } = await answer.json();
  assert.equal(code, "internal");
  const id = /^internal error ([\da-f-]{36})$/.exec(message)?.[1];
  const logged = lines.map((line) => JSON.parse(line)).find(({ errorId }) => errorId !== undefined);
  assert.deepEqual([logged.errorId, logged.error.message], [id, "no such file /srv/secret.json"]);
  await using mesh = await connect(memory);
  await assert.rejects(async () => await mesh.call("greeter", "Greeter.Hello"), /secret\.json/);
  await service.stop();
});
