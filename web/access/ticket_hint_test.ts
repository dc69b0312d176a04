import assert from "node:assert/strict";
import { test } from "node:test";
import { type Context, jsonLogger, Method, MuonError, Service } from "../../mod.ts";
import { AuthWorld } from "../../tests/support/worlds/auth_world.ts";
import { createClient } from "../client/mod.ts";
import { testGateway } from "../../tests/support/gateway.ts";

@Service("shop")
class Shop {
  @Method()
  async *watch(_: void, { signal }: Context) {
    yield "open";
    await new Promise((resolve) => signal.addEventListener("abort", resolve));
  }
}

for (
  const { results, hints } of [
    { results: ["ok", "unauthenticated"], hints: 1 },
    { results: ["ok", "permission_denied"], hints: 1 },
    { results: ["ok", "unavailable", "unauthenticated"], hints: 1 },
    { results: ["ok", "ok", "unauthenticated"], hints: 0 },
    { results: ["ok", "unavailable", "ok", "unauthenticated"], hints: 0 },
  ]
) {
  test(`two streams whose checks give ${results.join(", ")}: ${hints} hints about tickets`, async () => {
    await using world = new AuthWorld();
    await world.serve((service) => service.handle(Shop));
    const lines = [];
    const coming = [...results, ...results];
    const gateway = world.own(
      await testGateway({
        mesh: await world.mesh(),
        clock: world.clock,
        expose: "shop",
        log: jsonLogger((line) => void lines.push(line)),
        authorize({ header }) {
          const result = coming.shift();
          if (result !== "ok") throw new MuonError(result, `${header("authorization")} is used up`);
          return { name: header("authorization") && "ada" };
        },
      }),
    );
    const fetch = (request) => gateway.fetch(request);
    const shop = createClient<Shop>("shop", { url: "http://localhost", fetch, token: "s3cret" });
    for (let stream = 0; stream < 2; stream++) {
      const ended = Array.fromAsync(await shop.watch()).catch((error) => error.status);
      await world.clock.advance(20_000);
      assert.equal(await ended, "unauthenticated");
    }
    const logged = lines.filter((line) => line.includes("ticket"));
    assert.equal(logged.length, hints);
    for (const line of logged) assert.match(line, /muon-recheck.*"service":"shop","method":"watch"/);
    assert.doesNotMatch(lines.join(), /s3cret/);
  });
}
