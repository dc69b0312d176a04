import assert from "node:assert/strict";
import { test } from "node:test";
import { Metadata } from "../../base/model/metadata.ts";
import { LIMITS } from "../../base/model/policy.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { HttpConnection } from "./connection.ts";
import type { Outbound } from "./outbound.ts";
import { CONNECT_STREAM } from "./stream_protocol.ts";

test("a connection that was idle for long takes no call, so that its node is asked anew, also after a sleep", async () => {
  const clock = new VirtualClock();
  const { promise: response, resolve } = Promise.withResolvers<Response>();
  const fetch = (_: unknown, { method }: RequestInit = {}) =>
    method === "OPTIONS" ? Promise.resolve(new Response(null, { status: 204 })) : response;
  const dial = () =>
    HttpConnection.dial({ fetch: fetch as typeof globalThis.fetch, clock, limits: LIMITS, resends: false }, {
      peer: { address: "127.0.0.1:1" },
      base: "http://127.0.0.1:1",
      signal: undefined,
    });

  const connection = await dial();
  const over = Promise.withResolvers<void>();
  const head = { service: "a", endpoint: "A.B", metadata: Metadata.EMPTY, timeout: 0, idempotent: false };
  connection.unary({ ...head, contentType: "application/json" }, new Uint8Array(0), {
    reply: () => over.resolve(),
    fail: over.reject,
  });
  await clock.advance(60_000);
  assert.equal(connection.accepting, true, "it has a call under way");
  resolve(new Response("{}", { headers: { "content-type": "application/json" } }));
  await over.promise;
  await clock.advance(30_000);
  assert.equal(connection.accepting, true);
  await clock.advance(1);
  assert.equal(connection.accepting, false);
  assert.equal(await connection.closed, undefined);

  const asleep = await dial();
  clock.jump(30_001);
  assert.equal(asleep.accepting, false);
});

test("a draining connection stays open while its last call turns into a stream", async () => {
  const clock = new VirtualClock();
  const connection = new HttpConnection(
    { fetch: () => assert.fail(), clock, limits: LIMITS, resends: false },
    {
      peer: { address: "127.0.0.1:1" },
      base: "http://127.0.0.1:1",
      protocol: CONNECT_STREAM,
    },
  );
  const [call, stream] = [{}, {}] as [Outbound, Outbound];
  connection.replace(stream, call);
  let isClosed = false;
  const drained = connection.drain().then(() => isClosed = true);
  connection.replace(call, stream);
  await clock.advance(1);
  assert.deepEqual([isClosed, connection.inflight], [false, 1]);
  connection.leave(stream);
  await drained;
});
