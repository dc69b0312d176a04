/** Calls over `http` and gRPC after a NAT has forgotten their connections. Each runtime's `fetch` has its own pool. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService, SILENT } from "../../../mod.ts";
import { SILENCE_THRESHOLD } from "../../../runtime/transport/internal/silent_timeouts.ts";
import { realLimit, until } from "../../../testing/conformance/real_time.ts";
import { breakableLink } from "../../support/fakes/breakable_link.ts";
import { createFeed, FeedState } from "../../support/feed.ts";

const MEMORY = { registry: "memory", broker: "memory", log: SILENT } as const;

async function behindLink(scheme: string) {
  await using stack = new AsyncDisposableStack();
  const state = new FeedState();
  const service = stack.use(createService({ ...MEMORY, grpc: true, stopTimeout: 1 }));
  await service.handle(createFeed(state)).start();
  const link = await breakableLink(Number(service.address.split(":")[1]));
  stack.defer(() => link.kill());
  const mesh = stack.use(await connect({ ...MEMORY, policy: { retries: 0 } }));
  const call = (method: string, timeout = realLimit(60_000)) =>
    mesh.call("feed", `Feed.${method}`, undefined, { address: `${scheme}://${link.address}`, timeout });
  const isAnswered = () => call("Ping", SILENCE_THRESHOLD.time / 2).then(() => true, () => false);
  return Object.assign(stack.move(), { state, link, call, isAnswered });
}

test("http: a pool of forgotten connections costs a few calls, and not one for each", async () => {
  await using feed = await behindLink("http");
  const { state, link, call } = feed;
  const calls = Promise.all(Array.from({ length: 12 }, () => call("Hang")));
  await until(() => state.hanging === 12);
  state.released.resolve();
  await calls;
  link.forget();
  await until(feed.isAnswered);
  assert.ok(
    link.wasted > 0 && link.wasted <= SILENCE_THRESHOLD.calls,
    `${link.wasted} connections were tried`,
  );
});

test("gRPC: new calls use a new connection, and the old one closes after its last call", async () => {
  await using feed = await behindLink("grpc");
  const { state, link, call } = feed;
  const waiting = call("Hang");
  await until(() => state.hanging === 1);
  link.forget();
  await until(feed.isAnswered);
  assert.equal(link.open, 2);
  link.thaw();
  state.released.resolve();
  assert.equal(await waiting, "released");
  await until(() => link.open === 1);
});
