import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import type { Broker, Delivery, Message } from "../broker/broker.ts";
import { utf8 } from "../base/util/bytes.ts";
import { cbor } from "../codec/cbor/cbor.ts";
import { Codecs } from "../codec/codecs.ts";
import { json } from "../codec/json.ts";
import type { Context } from "../base/model/context.ts";
import type { ServiceDefinition } from "../base/model/definition.ts";
import { MuonError } from "../base/model/errors.ts";
import type { Interceptor } from "../base/model/interceptor.ts";
import { lineLogger } from "../base/log/log.ts";
import { Metadata } from "../base/model/metadata.ts";
import type { AnySchema } from "../base/schema/schema.ts";
import type { Outgoing } from "../server/server_call.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { createVirtualSystem } from "../../testing/virtual_platform.ts";
import { SubscriptionStats } from "./internal/event_stats.ts";
import { eventHandler } from "./internal/event_handler.ts";
import { Publisher } from "./internal/publisher.ts";

const codecs = new Codecs([cbor(), json()]);
const Created = z.object({ id: z.string(), at: z.number().default(0) });

function delivery(body: string | Uint8Array, header: Record<string, string> = {}): Delivery {
  const message: Message = { id: "m1", header, body: typeof body === "string" ? utf8(body) : body };
  return { topic: "user.created", message, attempt: 1, signal: new AbortController().signal };
}

const traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

function handler(
  handle: (event: unknown, context: Context) => unknown,
  options: {
    input?: AnySchema | undefined;
    interceptors?: readonly Interceptor[];
    timeout?: number | undefined;
  } = {},
) {
  const lines: string[] = [];
  const clock = new VirtualClock();
  const definition: ServiceDefinition = {
    name: "ledger",
    version: "1",
    handler: "Ledger",
    metadata: {},
    forward: [],
    endpoints: [],
    subscriptions: [{
      topic: "user.created",
      member: "take",
      input: options.input,
      timeout: options.timeout,
    }],
  };
  const stats = new SubscriptionStats({ service: "ledger", topic: "user.created", queue: "q" });
  const take = eventHandler({
    definition,
    subscription: definition.subscriptions[0]!,
    implementation: { take: handle },
    codecs,
    host: {
      clock,
      outgoing: {} as Outgoing,
      log: lineLogger((line) => lines.push(line), { time: false }),
      entropy: createVirtualSystem().entropy,
      platform: {},
      stopping: new AbortController().signal,
    },
    stats,
    interceptors: options.interceptors ?? [],
  });
  return { take, lines, clock, stats };
}

describe("an event", () => {
  test("an event's handler gets the parsed value and the metadata, without transport headers", async () => {
    const seen: unknown[] = [];
    const { take } = handler((event, context) => {
      seen.push(event, [...context.metadata], context.service, context.endpoint, context.peer.address);
    }, { input: Created });
    const verdict = await take(delivery('{"id":"42"}', {
      "Content-Type": "application/json",
      "Micro-Id": "x",
      "Micro-Topic": "user.created",
      "X-Micro-From": "y",
      "X-Tenant": "acme",
      "Traceparent": traceparent,
      "bad key": "x",
      "x-bad": "line\nfeed",
    }));
    assert.equal(verdict, undefined);
    assert.deepEqual(seen, [
      { id: "42", at: 0 },
      [["x-tenant", "acme"], ["traceparent", traceparent]],
      "ledger",
      "user.created",
      "broker",
    ]);
  });

  test("an event is decoded as JSON unless its header names another content type", async () => {
    const seen: unknown[] = [];
    const { take } = handler((event) => void seen.push(event));
    await take(delivery('{"a":1}'));
    await take(delivery(cbor().bind().encode({ a: 2 }), { "content-type": "application/cbor" }));
    assert.deepEqual(seen, [{ a: 1 }, { a: 2 }]);
  });

  test("an event that cannot be decoded or fails validation becomes a dead letter with the reason", async () => {
    let handled = 0;
    const { take, lines } = handler(() => handled++, { input: Created });
    const reasons: readonly [Delivery, RegExp][] = [
      [delivery("{"), /JSON/],
      [delivery("{}", { "content-type": "text/plain" }), /text\/plain/],
      [delivery('{"id":7}'), /event on user\.created does not fit its schema: id: /],
    ];
    for (const [bad, reason] of reasons) {
      const verdict = await take(bad) as { deadLetter: string };
      assert.match(verdict.deadLetter, reason);
    }
    assert.equal(handled, 0);
    assert.equal(lines.length, 3);
    assert.match(lines[0]!, /^error event refused service=ledger topic=user\.created id=m1 reason=/);
  });

  test("an event is delivered again if its handler throws, whatever the error", async () => {
    for (
      const error of [
        new Error("no disk"),
        new MuonError("invalid_argument", "of a call that the handler made"),
        new MuonError("unavailable", "away"),
      ]
    ) {
      const { take, lines } = handler(() => Promise.reject(error), { input: Created });
      await assert.rejects(take(delivery('{"id":"1"}')), error);
      assert.match(lines[0]!, /^warn {2}event handler failed .*attempt=1/);
    }
  });

  test("the handler's delivery result decides what happens to an event", async () => {
    const verdicts = [
      [{ retry: 50 }, { retry: 50 }],
      [{ deadLetter: "x" }, { deadLetter: "x" }],
      [{ id: "42", deadLetter: "x", retry: undefined }, { deadLetter: "x" }],
      ["done", undefined],
      [true, undefined],
      [{ id: "42" }, undefined],
      [[1], undefined],
    ];
    for (const [given, expected] of verdicts) {
      assert.deepEqual(await handler(() => given).take(delivery("1")), expected);
    }
  });

  test("an event is not lost if its handler returns an invalid delivery result", async () => {
    const wrong: readonly [unknown, RegExp][] = [
      [
        { deadLetter: true },
        /returned \{ deadLetter: true \}, a boolean, which is no verdict: return \{ retry: <ms/,
      ],
      [{ retry: "5" }, /returned \{ retry: 5 \}, a string, which is no verdict/],
      [{ retry: true }, /returned \{ retry: true \}, a boolean/],
      [{ retry: NaN }, /returned \{ retry: NaN \}, a number/],
      [{ retry: undefined }, /returned \{ retry: undefined \}/],
    ];
    for (const [given, reason] of wrong) {
      const verdict = await handler(() => given).take(delivery("1")) as { deadLetter: string };
      assert.match(verdict.deadLetter, reason);
    }
  });

  test("an event passes through interceptors, which can replace the handler", async () => {
    const order: string[] = [];
    const interceptor = (name: string): Interceptor => (next) => async (invocation) => {
      order.push(`${name} ${invocation.side} ${invocation.kind} ${invocation.endpoint}`);
      return await next(invocation);
    };
    const { take } = handler(() => void order.push("handler"), {
      interceptors: [interceptor("a"), interceptor("b")],
    });
    await take(delivery("1"));
    assert.deepEqual(order, ["a server event user.created", "b server event user.created", "handler"]);
    const stopped = handler(() => assert.fail("not reached"), { interceptors: [() => () => ({ retry: 1 })] });
    assert.deepEqual(await stopped.take(delivery("1")), { retry: 1 });
  });

  test("a subscription whose member is missing is rejected", () => {
    assert.throws(() => handler("no function" as never), /names the member "take".*a string there/);
  });
});

describe("an event handler that takes longer than its timeout", () => {
  const failure = {
    status: "deadline_exceeded",
    detail: /did not finish within 100 ms, the subscription's timeout/,
  };

  test("an event handler's signal is aborted at the timeout, and the event fails whatever the handler returns", async () => {
    let context: Context | undefined;
    const { take, lines, clock } = handler((_, ctx) => {
      context = ctx;
      return new Promise((resolve) => ctx.signal.addEventListener("abort", () => resolve("stopped early")));
    }, { timeout: 100 });
    const taken = assert.rejects(take(delivery("1")), failure);
    assert.equal(context!.deadline, clock.now() + 100);
    assert.equal(context!.remaining(), 100);
    await clock.advance(99);
    assert.equal(context!.signal.aborted, false);
    await clock.advance(1);
    assert.equal(context!.signal.aborted, true);
    await taken;
    assert.match(lines[0]!, /ended after its timeout, its result is ignored .*id=m1 attempt=1 timeout=100/);
    assert.match(lines[1]!, /event handler failed .*did not finish within 100 ms/);
  });

  test("an event whose handler ignores its timeout fails after twice that time, and a log line says when the handler ends", async () => {
    const never = new Promise<never>(() => {});
    const gate = Promise.withResolvers<void>();
    const schema: AnySchema = { "~standard": { version: 1, vendor: "test", validate: () => never } };
    const stuck = [
      handler(() => gate.promise, { timeout: 100 }),
      handler(() => {}, { timeout: 100, input: schema }),
      handler(() => {}, { timeout: 100, interceptors: [() => () => never] }),
    ];
    for (const { take, lines, clock } of stuck) {
      let failed = false;
      const taken = assert.rejects(take(delivery("1")), failure).then(() => failed = true);
      await clock.advance(199);
      assert.equal(failed, false, "the next delivery would run beside it");
      await clock.advance(1);
      await taken;
      assert.equal(lines.length, 1);
    }
    gate.reject(new Error("too late"));
    const [{ lines, clock }] = stuck as [typeof stuck[0]];
    await clock.advance(0);
    assert.match(lines[1]!, /ended after its timeout/);
  });

  test("an event handler times out after 5 minutes by default, and never with Infinity", async () => {
    const hang = () => new Promise(() => {});
    const usual = handler(hang);
    const failed = assert.rejects(usual.take(delivery("1")), /within 300000 ms/);
    await usual.clock.advance(600_000);
    await failed;
    let deadline: number | undefined = 0;
    const unlimited = handler((_, ctx) => {
      ({ deadline } = ctx);
      return hang();
    }, { timeout: Infinity });
    void unlimited.take(delivery("1"));
    assert.equal(deadline, undefined);
    assert.equal(unlimited.clock.pending, 0);
  });

  test("an invalid timeout of an event handler is rejected", () => {
    for (const timeout of [0, -1, NaN, "5" as unknown as number]) {
      assert.throws(
        () => handler(() => {}, { timeout }),
        /to "user\.created": timeout must be a number of ms above 0/,
      );
    }
  });
});

test("closing a subscription aborts the signals of its events, also those that are first read later", async () => {
  const closing = new AbortController();
  const contexts: Context[] = [];
  const gate = Promise.withResolvers<void>();
  const { take } = handler((_, ctx) => {
    contexts.push(ctx);
    return gate.promise;
  });
  const taken = [1, 2, 3].map(() => take({ ...delivery("1"), signal: closing.signal }));
  const [first, second, third] = contexts as [Context, Context, Context];
  const signals = [first.signal, second.signal];
  assert.deepEqual(signals.map(({ aborted }) => aborted), [false, false]);
  closing.abort(new Error("closed"));
  for (const { aborted, reason } of [...signals, third.signal]) {
    assert.deepEqual([aborted, reason.message], [true, "closed"]);
  }
  gate.resolve();
  await Promise.all(taken);
});

describe("a publication", () => {
  const sent: { topic: string; message: Message }[] = [];
  const broker = {
    name: "fake",
    publish: (topic: string, message: Message) => {
      sent.push({ topic, message });
      return Promise.resolve({ id: message.id, accepted: 1 });
    },
  } as unknown as Broker;
  const publisher = new Publisher({
    broker,
    codecs,
    system: createVirtualSystem(),
    interceptors: [],
    use: () => assert.fail(),
  });

  test("a published event is encoded as JSON and carries the forwarded metadata", async () => {
    sent.length = 0;
    const receipt = await publisher.publish({ name: "user.created", schema: Created }, { id: "1" }, {
      metadata: { "X-Own": "o" },
      parent: {
        signal: new AbortController().signal,
        deadline: undefined,
        forwarded: Metadata.from({ traceparent, "x-own": "of the parent" }),
      },
    });
    const { topic, message } = sent[0]!;
    assert.equal(topic, "user.created");
    assert.equal(receipt.id, message.id);
    assert.equal(new TextDecoder().decode(message.body), '{"id":"1"}', "a subscriber adds the defaults");
    const header = Object.fromEntries(
      Object.entries(message.header).map(([key, value]) => [key.toLowerCase(), value]),
    );
    assert.equal(header["content-type"], "application/json");
    assert.equal(header["x-own"], "o");
    assert.equal(header.traceparent, traceparent);
  });

  test("an event that is published again with its id is the same event to its subscribers", async () => {
    sent.length = 0;
    const { id } = await publisher.publish("t", 1);
    const again = await publisher.publish("t", 1, { id });
    assert.equal(again.id, id);
    assert.deepEqual(sent.map(({ message }) => [message.id, message.header["Micro-Id"]]), [[id, id], [
      id,
      id,
    ]]);
    await assert.rejects(
      publisher.publish("t", 1, { id: "a b" }),
      /"id" of publish must be 1 to 255 printable/,
    );
  });

  test("an event is encoded for muon's subscribers like a call's input, and for Go Micro's as JSON", async () => {
    const exact = {
      at: new Date(5),
      id: 2n ** 60n,
      few: 1n,
      bytes: new Uint8Array([1]),
      list: [new Date(-1)],
    };
    const Exact = z.object({
      at: z.date(),
      id: z.bigint(),
      few: z.bigint(),
      bytes: z.instanceof(Uint8Array),
      list: z.array(z.date()),
    });
    const long = { ...exact, bytes: new Uint8Array(100_000) };
    const map = new Map([["a", new URL("http://a/")]]);
    for (
      const [event, schema, read] of [[exact, Exact], [long, Exact], [
        map,
        undefined,
        new Map([["a", "http://a/"]]),
      ]] as const
    ) {
      sent.length = 0;
      await publisher.publish(schema === undefined ? "t" : { name: "t", schema }, event);
      const seen: unknown[] = [];
      const { take } = handler((given, { metadata }) => void seen.push(given, metadata.size), {
        input: schema,
      });
      assert.equal(await take({ ...delivery(""), message: sent[0]!.message }), undefined);
      assert.deepEqual(seen, [read ?? event, 1], "with the trace, and no header of the wire");
      if (event !== exact) continue;
      assert.equal(
        new TextDecoder().decode(sent[0]!.message.body),
        '{"at":"1970-01-01T00:00:00.005Z","id":1152921504606846976,"few":1,"bytes":"AQ==","list":["1969-12-31T23:59:59.999Z"]}',
      );
    }
  });

  test("an event that would not fit its schema after decoding is rejected before it is sent", async () => {
    sent.length = 0;
    const refused = { status: "invalid_argument", message: /as its subscribers would read it/ };
    const home = new URL("http://a/");
    await assert.rejects(publisher.publish({ name: "t", schema: z.instanceof(URL) }, home), refused);
    await assert.rejects(publisher.publish("t", { a: [new Error("x")] }), /at a\[0\]: it is an Error/);
    assert.equal(sent.length, 0);
    // A subscriber converts the text of a date.
    const at = { name: "t", schema: z.object({ at: z.date() }) };
    await publisher.publish(at, { at: new Date(0) }, { contentType: "application/json" });
    assert.equal(sent.length, 1);
  });

  test("an event cannot be published with reserved metadata keys", async () => {
    sent.length = 0;
    for (
      const key of ["content-type", "Content-Type", "Micro-Topic", "x-micro-from", "micro-own", "muon-tried"]
    ) {
      await assert.rejects(
        publisher.publish("user.created", {}, { metadata: { [key]: "application/cbor" } }),
        {
          status: "invalid_argument",
          detail:
            `metadata "${key.toLowerCase()}" cannot be sent with an event, because the header of that name has ` +
            "another meaning: rename it",
          notProcessed: true,
        },
      );
    }
    assert.deepEqual(sent, []);
    await publisher.publish("user.created", {}, { metadata: { "content-language": "de", micro: "x" } });
    assert.equal(sent.length, 1);
  });

  test("publishing to a pattern of topics is rejected", async () => {
    sent.length = 0;
    for (
      const pattern of ["user.*", "user.>", "*", ">", "user.*.created", "user/#", "user/+/created", "user*"]
    ) {
      await assert.rejects(publisher.publish(pattern, {}), {
        name: "TypeError",
        message: `Cannot publish to "${pattern}": an event has one topic, and this is a pattern for many`,
      });
    }
    assert.deepEqual(sent, []);
    for (const topic of ["a->b", "c#.built", "a+b"]) await publisher.publish(topic, {});
    assert.equal(sent.length, 3);
  });

  test("publishing with durable: true is rejected, as that is an option of subscriptions", async () => {
    sent.length = 0;
    const durable = { durable: true } as object;
    await assert.rejects(publisher.publish("user.created", {}, durable), {
      name: "TypeError",
      message: /^Cannot publish to "user\.created" with durable: true: it is an option of subscriptions/,
    });
    await publisher.publish("user.created", {}, { durable: false } as object);
    assert.equal(sent.length, 1);
  });

  test("publish is aborted by the handler's call or its own signal, even if the broker hangs", async () => {
    for (const which of ["parent", "own"] as const) {
      const waiting = { name: "fake", publish: () => new Promise(() => {}) } as unknown as Broker;
      const slow = new Publisher({
        broker: waiting,
        codecs,
        system: createVirtualSystem(),
        interceptors: [],
        use: () => assert.fail(),
      });
      const [parent, own] = [new AbortController(), new AbortController()];
      const published = slow.publish("t", 1, {
        signal: own.signal,
        parent: { signal: parent.signal, deadline: undefined, forwarded: Metadata.EMPTY },
      });
      const failed = assert.rejects(published, /gone/);
      await new Promise((resolve) => setTimeout(resolve, 0));
      (which === "own" ? own : parent).abort(new Error("gone"));
      await failed;
    }
  });

  test("an event that fails validation or cannot be encoded does not reach the broker", async () => {
    sent.length = 0;
    await assert.rejects(publisher.publish({ name: "t", schema: Created }, { id: 1 }), {
      status: "invalid_argument",
    });
    await assert.rejects(publisher.publish("t", () => 1), (error: MuonError) => {
      assert.equal(error.status, "invalid_argument");
      assert.match(error.detail, /Cannot encode the event for t/);
      return true;
    });
    const getter = {
      get price() {
        throw new Error("not loaded");
      },
    };
    await assert.rejects(publisher.publish("t", getter), /\[invalid_argument\].* at price: .*not loaded/);
    await assert.rejects(publisher.publish("t", 1, { contentType: "text/odd" }), /text\/odd/);
    await assert.rejects(publisher.publish("two words", 1), /Topic name/);
    await assert.rejects(publisher.publish("t", 1, { signal: AbortSignal.abort(new Error("stop")) }), /stop/);
    assert.equal(sent.length, 0);
  });
});
