import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { createService, Method, Service } from "../../../mod.ts";
import { runMuon } from "../../../tests/support/command.ts";
import { commandDoor, IN_PROCESS } from "../../../tests/support/doors.ts";

@Service("catalog")
class Catalog {
  @Method({ input: z.object({ cents: z.int(), at: z.date() }) })
  add({ cents, at }) {
    return `${cents + 1} ${at.getUTCFullYear()}`;
  }
}

test("--node with a URL calls a port that no registry lists, but not for a guest", async () => {
  await using service = createService({ ...IN_PROCESS, namespace: "shop" }).handle(Catalog);
  await service.start();
  const input = `cents=900 at=2020-01-01T00:00:00Z --node ws://${service.address}`;
  const call = (words) => runMuon(`call ${words}`, { code: IN_PROCESS });
  assert.equal(await call(`catalog add ${input}`), '"901 2020"\n');
  assert.match(await call(`catalog ad ${input}`), /Did you mean add/);
  assert.match(await call(`orders add ${input}`), /orders[^]*exit 1/);
  assert.match(await call("catalog add --node ws://"), /Address must be/);

  await using sidecar = await commandDoor("sidecar");
  assert.match(
    await call(`catalog add ${input} --proxy_address ${sidecar.address}`),
    /No node of service "catalog"/,
  );
});
