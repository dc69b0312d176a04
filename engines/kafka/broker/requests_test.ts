/** When the kafka broker asks a server, and how long it waits. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { EMPTY } from "../../../runtime/base/util/bytes.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { KafkaError } from "./connections.ts";
import { KafkaDeadLetters } from "./dead_letters.ts";
import { AccessTokens } from "./oauth.ts";
import { SilenceMonitor } from "./silence.ts";

test("a timeout counts from the last byte and the end of a quota's pause, and allows for uploads", async () => {
  const upload = (silence, bytes) => silence.watch({ timeout: 10_000, bytes }, () => {});
  for (
    const [after4s, expected] of [
      [(silence) => silence.heard(), 14_000],
      [(silence) => silence.throttled(30_000), 44_000],
      [(silence) => upload(silence, 100_000), 12_000],
      [(silence) => upload(silence, 1e9), 30_000],
      [(silence) => upload(silence, 1e9)[Symbol.dispose](), 10_000],
    ]
  ) {
    const clock = new VirtualClock({ start: 0 });
    const silence = new SilenceMonitor(clock);
    const expired = [];
    silence.watch({ timeout: 10_000, bytes: 0 }, () => expired.push(clock.now()));
    clock.after(4_000, () => after4s(silence));
    await clock.advance(60_000);
    assert.deepEqual(expired, [expected]);
  }
});

test("a server that refuses dead letters is asked once a second", async () => {
  const clock = new VirtualClock();
  const asked = [];
  const put = ({ key }) => {
    asked.push(key);
    return Promise.reject(new KafkaError("denied", "no right", { servers: "a" }));
  };
  const letters = new KafkaDeadLetters({ put }, clock, undefined);
  for (const id of "1234") {
    await assert.rejects(
      letters.add(id, { topic: "t", message: { id, header: {}, body: EMPTY } }),
      /no right/,
    );
    await clock.advance(500);
  }
  assert.deepEqual(asked, ["1", "3"]);
});

describe("access tokens for Kafka", () => {
  const client = { url: "https://id.test/token", id: "a:b", secret: "s3cret", scope: "kafka" };

  test("connections share a token for half of its lifetime", async () => {
    const clock = new VirtualClock();
    const requests = [];
    const fetch = (_url, request) =>
      Response.json({ access_token: `t${requests.push(request)}`, expires_in: 60 });
    const { get } = new AccessTokens(client, { clock, servers: "a", fetch });
    assert.deepEqual(await Promise.all([get(), get()]), ["t1", "t1"]);
    await clock.advance(29_999);
    assert.equal(await get(), "t1");
    await clock.advance(1);
    assert.equal(await get(), "t2");
    assert.equal(clock.pending, 0);
    const [{ body, headers, redirect }] = requests;
    assert.deepEqual([`${body}`, headers.authorization, redirect], [
      "grant_type=client_credentials&scope=kafka",
      `Basic ${btoa("a%3Ab:s3cret")}`,
      "manual",
    ]);
  });

  test("a refusal is final, an outage or silence may pass, and no error has the secret", async () => {
    const silent = (_url, { signal }) => new Promise((_, reject) => signal.addEventListener("abort", reject));
    for (
      const [fetch, failure, message] of [
        [() => Response.json({ error: "wrong s3cret" }, { status: 400 }), "login", /status 400$/],
        [() => Response.json({ error: "invalid_scope" }, { status: 400 }), "login", /\(invalid_scope\)$/],
        [() => new Response("<html>"), "login", /status 200$/],
        [() => new Response("null", { status: 500 }), "unreachable", /status 500$/],
        [() => new Response("", { status: 429 }), "unreachable", /status 429$/],
        [silent, "unreachable", /no response within 4 s$/],
      ]
    ) {
      const clock = new VirtualClock();
      const { get } = new AccessTokens(client, { clock, servers: "a", fetch });
      await Promise.all([assert.rejects(get(), { failure, message }), clock.advance(4_000)]);
    }
  });
});
