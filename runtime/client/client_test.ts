import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Codecs } from "../codec/codecs.ts";
import { json } from "../codec/json.ts";
import { MuonError } from "../base/model/errors.ts";
import type { Candidate, PickContext } from "../base/model/selection.ts";
import type { Interceptor } from "../base/model/interceptor.ts";
import { lineLogger } from "../base/log/log.ts";
import { Metadata } from "../base/model/metadata.ts";
import type { Platform } from "../base/system/platform.ts";
import { fixedPolicy } from "../base/model/policy_provider.ts";
import { seeded } from "../base/system/random.ts";
import type { Node, ServiceRecord } from "../base/model/record/record.ts";
import type { Outcome, Selector } from "../selector/selector.ts";
import type {
  ClientStream,
  Connection,
  ReplySink,
  RequestHeader,
  Transport,
} from "../transport/transport.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { RpcClient, type RpcClientOptions } from "./client.ts";
import { Target } from "./internal/target.ts";

const marshal = json().bind();

/** What a node does with a call: answers, fails, or says nothing. */
type Behaviour = (head: RequestHeader, sink: ReplySink) => void;

/** A client over nodes that behave as told, under a clock that stands still. */
class Bench {
  readonly clock = new VirtualClock();
  readonly picks: string[] = [];
  readonly outcomes: Outcome[] = [];
  readonly heads: RequestHeader[] = [];
  /** What was sent beside them. */
  readonly traces: (string | undefined)[] = [];
  readonly canceled: MuonError[] = [];
  readonly unobserved: MuonError[] = [];
  readonly client: RpcClient;
  dialled = 0;

  constructor(
    nodes: Readonly<Record<string, Behaviour | "refused" | "frozen">>,
    options: Partial<RpcClientOptions> & { readonly idempotent?: boolean } = {},
  ) {
    const record: ServiceRecord = {
      name: "greeter",
      version: "1",
      metadata: {},
      endpoints: [{
        name: "Say.Hi",
        request: null,
        response: null,
        metadata: { member: "hello", ...(options.idempotent ? { idempotent: "true" } : {}) },
      }],
      nodes: Object.keys(nodes).map((id): Node => ({ id, address: `${id}:1`, metadata: { muon: "fake" } })),
    };
    const candidates = record.nodes.map((node): Candidate => ({
      node,
      service: record,
      inflight: 0,
      latency: 0,
      ejectedUntil: 0,
    }));
    const selector: Selector = {
      name: "first",
      away: 0,
      ready: () => undefined,
      candidates: () => candidates,
      explain: () => assert.fail("calls pick a node"),
      untried: ({ tried }) => candidates.some(({ node }) => !tried.includes(node.id)),
      refresh: () => Promise.resolve(),
      pick: (call: PickContext) => {
        const candidate = candidates.find(({ node }) => !call.tried.includes(node.id)) ?? candidates[0];
        if (candidate === undefined) {
          throw new MuonError("not_found", "nobody serves it", { notProcessed: true });
        }
        this.picks.push(candidate.node.id);
        return { candidate, done: (outcome) => void this.outcomes.push(outcome) };
      },
      [Symbol.asyncDispose]: () => Promise.resolve(),
    };
    const transport: Transport = {
      name: "fake",
      speaks: () => true,
      dial: (node) => {
        this.dialled++;
        const behaviour = nodes[node.id] ?? (() => {});
        if (behaviour === "refused") {
          throw new MuonError("unavailable", "connection refused", { notProcessed: true });
        }
        return behaviour === "frozen"
          ? new Promise(() => {})
          : Promise.resolve(this.#connection(node, behaviour));
      },
    };
    this.client = new RpcClient({
      system: {
        clock: this.clock,
        random: seeded(1),
        entropy: { fill: (bytes) => bytes },
        platform: { endOfTurn: (callback: () => void) => void setTimeout(callback, 0) } as Platform,
      },
      selector,
      transports: [transport],
      codecs: new Codecs([json()]),
      contentType: "application/json",
      policy: fixedPolicy(),
      onUnobservedError: (error) => void this.unobserved.push(error),
      ...options,
    });
  }

  #connection(node: Node, behaviour: Behaviour): Connection {
    return {
      peer: { address: node.address },
      inflight: 0,
      accepting: true,
      derivesTrace: true,
      closed: new Promise(() => {}),
      unary: (head, _body, sink) => {
        this.heads.push(head);
        this.traces.push(sink.trace?.traceparent);
        queueMicrotask(() => behaviour(head, sink));
        return {
          traceparent: `00-4bf92f3577b34da6a3ce929d0e0e4736-000000000000000${this.heads.length}-01`,
          cancel: (error) => {
            this.canceled.push(error);
            sink.fail(error);
          },
        };
      },
      // A stream can only fail here.
      open: (head) => ({
        send: () => undefined,
        end() {},
        cancel() {},
        streaming: new Promise((_, fail) => behaviour(head, { reply() {}, fail })),
        header: new Promise(() => {}),
        trailer: new Promise(() => {}),
        messages: (async function* () {})(),
      }),
      drain: () => Promise.resolve(),
      [Symbol.asyncDispose]: () => Promise.resolve(),
    };
  }

  call(options?: Parameters<RpcClient["call"]>[2]["options"]) {
    return this.client.call<unknown>(new Target({ service: "greeter", member: "hello" }), { name: "John" }, {
      options,
    });
  }
}

const answers: Behaviour = (_head, sink) =>
  sink.reply(marshal.encode({ ok: true }).slice(), Metadata.EMPTY, undefined);
const fails = (error: MuonError): Behaviour => (_head, sink) => sink.fail(error);
const silent: Behaviour = () => {};
const lost = new MuonError("unavailable", "the connection was lost");
const draining = new MuonError("unavailable", "going away", { notProcessed: true });

describe("a call", () => {
  test("goes to the endpoint that the record names, straight once the connection is open", async () => {
    const bench = new Bench({ a: answers });
    assert.deepEqual(await bench.call(), { ok: true });
    assert.deepEqual(await bench.call(), { ok: true });
    assert.equal(bench.dialled, 1);
    assert.deepEqual(bench.heads.map(({ endpoint, timeout }) => [endpoint, timeout]), [["Say.Hi", 5000], [
      "Say.Hi",
      5000,
    ]]);
    assert.equal(bench.outcomes.length, bench.picks.length);
  });

  test("a retry has the trace of the first attempt, which sends no traceparent itself", async () => {
    const bench = new Bench({ a: fails(draining), b: answers });
    const call = bench.call({ metadata: { a: "1" } });
    await bench.clock.advance(2_000);
    await call;
    assert.deepEqual(bench.heads.map(({ metadata }) => metadata.toJSON()), [{ a: "1" }, { a: "1" }]);
    assert.deepEqual(bench.traces, [undefined, "00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000001-01"]);
  });

  test("a retried or failed call is logged at level debug", async () => {
    const lines: string[] = [];
    const log = lineLogger((line) => lines.push(line.trim()), { level: "debug", time: false });
    const bench = new Bench({ a: fails(draining), b: fails(new MuonError("not_found", "no John")) }, { log });
    const call = bench.call();
    await Promise.allSettled([call, bench.clock.advance(2_000)]);
    const rest = "ms=0 attempts=";
    const trace = "trace=4bf92f3577b34da6a3ce929d0e0e4736";
    assert.deepEqual(lines, [
      `debug outgoing call is made again service=greeter method=Say.Hi status=unavailable ${rest}1 node=a address=a:1 ` +
      `${trace} detail="going away"`,
      `debug outgoing call failed service=greeter method=Say.Hi status=not_found ${rest}2 node=b address=b:1 ` +
      `${trace} detail="no John"`,
    ]);
  });

  test("a call that was not processed is retried on another node, even if its endpoint is not idempotent", async () => {
    const bench = new Bench({ a: fails(draining), b: answers });
    const call = bench.call();
    await bench.clock.advance(2_000);
    assert.deepEqual(await call, { ok: true });
    assert.deepEqual(bench.picks, ["a", "b"]);
  });

  test("a call that reached a process of another service is retried, unless the caller set the address", async () => {
    const stranger = new MuonError("unimplemented", `This node does not serve "greeter"`, {
      id: "muon.server",
      code: 404,
      notProcessed: true,
    });
    const bench = new Bench({ a: fails(stranger), b: answers });
    const call = bench.call();
    await bench.clock.advance(2_000);
    assert.deepEqual(await call, { ok: true });
    assert.deepEqual(bench.picks, ["a", "b"]);

    const given = new Bench({ "a:1": fails(stranger) });
    await assert.rejects(Promise.resolve(given.call({ address: "a:1" })), {
      status: "unimplemented",
      code: 404,
    });
    assert.equal(given.heads.length, 1);

    const alone = new Bench({ a: fails(stranger) });
    const gone = assert.rejects(Promise.resolve(alone.call()), { status: "unavailable", code: 503 });
    await alone.clock.advance(2_000);
    await gone;

    const unknown = new MuonError("unimplemented", "no such endpoint", { id: "greeter", notProcessed: true });
    const other = new Bench({ a: fails(unknown), b: answers });
    await assert.rejects(Promise.resolve(other.call()), { status: "unimplemented" });
    assert.deepEqual(other.picks, ["a"]);
  });

  test("a call that may have been processed is retried only if its endpoint is idempotent", async () => {
    const once = new Bench({ a: fails(lost), b: answers });
    await assert.rejects(Promise.resolve(once.call()), (error: MuonError) => {
      assert.equal(error.status, "unavailable");
      assert.equal(error.where.node, "a");
      return true;
    });
    assert.deepEqual(once.picks, ["a"]);

    const answered = new MuonError("unavailable", "its own database is away", { answered: true });
    const said = new Bench({ a: fails(answered), b: answers }, { idempotent: true });
    await assert.rejects(Promise.resolve(said.call()), { status: "unavailable" });
    assert.deepEqual(said.picks, ["a"], "the node was in reach");

    const twice = new Bench({ a: fails(lost), b: answers }, { idempotent: true });
    const call = twice.call();
    await twice.clock.advance(2_000);
    assert.deepEqual(await call, { ok: true });
  });

  test("a call that fails on an open connection is retried by the same rules", async () => {
    let first = true;
    const bench = new Bench({
      a: (head, sink) => first ? answers(head, sink) : fails(draining)(head, sink),
      b: answers,
    });
    await bench.call();
    first = false;
    const call = bench.call();
    await bench.clock.advance(2_000);
    assert.deepEqual(await call, { ok: true });
    assert.deepEqual(bench.picks, ["a", "a", "b"]);
  });

  test("the error lists every attempt when all have failed", async () => {
    const bench = new Bench({ a: "refused", b: "refused", c: "refused" });
    const call = bench.call();
    const failed = assert.rejects(Promise.resolve(call), (error: MuonError) => {
      assert.equal(error.status, "unavailable");
      assert.deepEqual(error.where.attempts?.map(({ node }) => node), ["a", "b", "c", "a"]);
      assert.match(
        error.message,
        /connection refused \(calling greeter Greeter\.Hello; on node a at a:1; attempt 1 on a/,
      );
      return true;
    });
    await bench.clock.advance(4_000);
    await failed;
    assert.equal(bench.outcomes.length, 5);
  });

  test("a call tries each node that refuses it once, without delay and without using up retries", async () => {
    const full = new MuonError("resource_exhausted", "as many calls as it takes", {
      notProcessed: true,
      answered: true,
    });
    const stranger = new MuonError("unimplemented", "not served here", {
      id: "muon.server",
      code: 404,
      notProcessed: true,
    });
    const dead = Object.fromEntries(Array.from({ length: 20 }, (_, i) => [`dead${i}`, "refused" as const]));
    const bench = new Bench({
      ...dead,
      full: fails(full),
      draining: fails(draining),
      stranger: fails(stranger),
      living: answers,
    });
    assert.deepEqual(await bench.call({ retries: 0 }), { ok: true });
    assert.deepEqual(bench.picks, [...Object.keys(dead), "full", "draining", "stranger", "living"]);
  });

  test("is not retried once an endpoint has used up its retries under overload", async () => {
    const full = new MuonError("resource_exhausted", "full", { notProcessed: true, answered: true });
    const bench = new Bench({ a: fails(full), b: fails(full) });
    const calls = Array.from({ length: 150 }, () => bench.call({ retries: 0 }));
    for (const call of calls) await assert.rejects(Promise.resolve(call), { status: "resource_exhausted" });
    const retries = bench.picks.length - calls.length;
    assert.ok(retries >= 100 && retries <= 115, `${retries} retries`);

    const stopping = new Bench({ a: fails(draining), b: answers });
    await Promise.all(Array.from({ length: 150 }, () => stopping.call({ retries: 0 })));
  });

  test("a call stops waiting for a slow connection if there is another node", async () => {
    const bench = new Bench({ a: "frozen", b: answers });
    const call = bench.call();
    await bench.clock.advance(1_000);
    assert.deepEqual(await call, { ok: true });
    assert.deepEqual(bench.picks, ["a", "b"]);

    const alone = new Bench({ a: "frozen" });
    const late = assert.rejects(Promise.resolve(alone.call()), { status: "deadline_exceeded" });
    await alone.clock.advance(5_000);
    await late;
    assert.deepEqual(alone.picks, ["a"]);
  });

  test("a call that may have been processed uses up a retry on each node", async () => {
    const bench = new Bench({ a: fails(lost), b: fails(lost), c: fails(lost), d: answers }, {
      idempotent: true,
    });
    const failed = assert.rejects(Promise.resolve(bench.call()), { status: "unavailable" });
    await bench.clock.advance(4_000);
    await failed;
    assert.deepEqual(bench.picks, ["a", "b", "c"]);
  });

  test("an unreadable response fails the call with status internal, and the error names the node", async () => {
    const html = new TextEncoder().encode("<html>");
    const bench = new Bench({ a: (_head, sink) => sink.reply(html, Metadata.EMPTY, undefined) });
    await assert.rejects(bench.call(), (error: MuonError) => {
      assert.equal(error.status, "internal");
      assert.match(
        error.detail,
        /^the answer cannot be read: cannot read JSON: .* is not valid JSON, but looks like HTML$/,
      );
      assert.deepEqual([error.where.endpoint, error.where.node], ["Greeter.Hello", "a"]);
      return true;
    });

    const exchange = {
      messages: (async function* () {
        yield html;
      })(),
      trailer: Promise.resolve(Metadata.EMPTY),
      cancel: () => {},
    } as unknown as ClientStream;
    const streaming = new Bench({ a: (_head, sink) => sink.reply(undefined, Metadata.EMPTY, exchange) });
    await assert.rejects(Array.fromAsync(streaming.call()), (error: MuonError) => {
      assert.equal(error.status, "internal");
      assert.equal(error.where.node, "a");
      return true;
    });
  });

  test("a call without a node fails at once", async () => {
    const bench = new Bench({});
    await assert.rejects(Promise.resolve(bench.call()), { status: "not_found", detail: "nobody serves it" });
  });

  test("a call's deadline includes retries and waiting", async () => {
    const bench = new Bench({ a: silent });
    const call = bench.call({ timeout: 300 });
    const failed = assert.rejects(Promise.resolve(call), { status: "deadline_exceeded" });
    await bench.clock.advance(299);
    assert.equal(call.settled, false);
    await bench.clock.advance(1);
    await failed;
    assert.equal(bench.canceled.length, 1, "the node gets the cancellation");
    await bench.client[Symbol.asyncDispose]();
    assert.equal(bench.clock.pending, 0);
  });

  test("a call is canceled by its signal, also before it is sent", async () => {
    const bench = new Bench({ a: silent });
    const controller = new AbortController();
    const call = bench.call({ signal: controller.signal });
    const failed = assert.rejects(Promise.resolve(call), { status: "canceled" });
    await bench.clock.advance(1);
    controller.abort();
    await failed;
    assert.equal(bench.canceled.length, 1);
    await assert.rejects(Promise.resolve(bench.call({ signal: controller.signal })), { status: "canceled" });
    assert.equal(bench.heads.length, 1);
  });

  test("on the hot path is canceled at the node", async () => {
    let speak = true;
    const bench = new Bench({ a: (head, sink) => speak ? answers(head, sink) : undefined });
    await bench.call();
    speak = false;
    const call = bench.call();
    call.cancel(new Error("enough"));
    await assert.rejects(Promise.resolve(call), {
      status: "canceled",
      detail: "The caller canceled the call: enough",
    });
    assert.equal(bench.canceled.length, 1);
  });

  test("the failure of a call that nobody awaits is reported as unobserved", async () => {
    const bench = new Bench({ a: fails(new MuonError("internal", "broken")) });
    bench.call();
    await until(() => bench.unobserved.length > 0);
    assert.deepEqual(bench.unobserved.map(({ detail }) => detail), ["broken"]);

    const seen = bench.call();
    await new Promise<void>((resolve) => void seen.catch(() => resolve()));
    await new Promise((resolve) => setTimeout(resolve, 20));
    assert.equal(bench.unobserved.length, 1);
  });

  test("a call to an address uses neither registry nor selector", async () => {
    const bench = new Bench({ "b:7": answers });
    assert.deepEqual(await bench.call({ address: "b:7" }), { ok: true });
    assert.deepEqual(bench.picks, []);
    assert.equal(bench.heads[0]!.endpoint, "Greeter.Hello", "computed from the names");
    await assert.rejects(Promise.resolve(bench.call({ address: "nonsense" })), {
      status: "invalid_argument",
    });
  });

  test("unknown and invalid call options are rejected", () => {
    const bench = new Bench({ a: answers });
    assert.throws(
      () => bench.call({ timeot: 5 } as never),
      /Unknown call option "timeot"; there are timeout,/,
    );
    assert.throws(() => bench.call({ timeout: -1 }), RangeError);
    assert.throws(() => bench.call({ retries: 0.5 }), RangeError);
    assert.throws(() => bench.call({ strategy: {} as never }), /"strategy" must be a name or a strategy/);
    assert.throws(() => bench.call({ ejection: { baseTime: 1 } as never }), /"ejection" must be false/);
    for (const metadata of ["a=1", 5, { "a b": "1" }, { a: 1 }, { a: "1\r\nb: 2" }]) {
      assert.throws(
        () => bench.call({ metadata: metadata as never }),
        (error) => error instanceof TypeError && error.message.startsWith("Metadata "),
      );
    }
  });
});

test("interceptors wrap the call and each attempt, in order", async () => {
  const seen: string[] = [];
  const note = (name: string): Interceptor => (next) => async (invocation) => {
    seen.push(`${name} ${invocation.attempt} ${invocation.node?.id ?? "-"}`);
    invocation.metadata = invocation.metadata.with({ [name]: "1" });
    return await next(invocation);
  };
  const bench = new Bench({ a: fails(draining), b: answers }, {
    interceptors: [note("outer"), note("inner")],
    attemptInterceptors: [note("attempt")],
  });
  const call = bench.call();
  await bench.clock.advance(2_000);
  assert.deepEqual(await call, { ok: true });
  assert.deepEqual(seen, ["outer 0 -", "inner 0 -", "attempt 1 a", "attempt 2 b"]);
  const { traceparent: _, ...metadata } = bench.heads[1]!.metadata.toJSON();
  assert.deepEqual(metadata, { outer: "1", inner: "1", attempt: "1" });
});

describe("a stream of inputs is read only once", () => {
  /** Sends a stream to two nodes that refuse it. Returns the call's error, and the nodes that were picked. */
  async function refused(interceptors: Interceptor[]) {
    const bench = new Bench({ a: fails(draining), b: fails(draining) }, { idempotent: true, interceptors });
    const inputs = (async function* () {
      yield { n: 1 };
    })();
    const call = bench.client.call(new Target({ service: "greeter", member: "hello" }), inputs, {});
    const failure = call.then(() => assert.fail("the call succeeded"), (error: MuonError) => error);
    await bench.clock.advance(4_000);
    return [(await failure).status, bench.picks];
  }

  test("its call is not retried", async () => {
    assert.deepEqual(await refused([]), ["unavailable", ["a"]]);
  });

  test("an interceptor cannot send it again", async () => {
    const twice: Interceptor = (next) => (invocation) =>
      Promise.resolve(next(invocation)).catch(() => next(invocation));
    assert.deepEqual(await refused([twice]), ["failed_precondition", ["a"]]);
  });
});

test("a streamed response works with await and for await, and an async function can return it", async () => {
  const stream = (): ClientStream => ({
    send: () => undefined,
    end() {},
    cancel() {},
    header: Promise.resolve(Metadata.EMPTY),
    streaming: Promise.resolve(true),
    trailer: Promise.resolve(Metadata.from({ count: "2" })),
    messages: (async function* () {
      yield marshal.encode({ n: 1 }).slice();
      yield marshal.encode({ n: 2 }).slice();
    })(),
  });
  const bench = new Bench({ a: (_head, sink) => sink.reply(undefined, Metadata.EMPTY, stream()) });
  const items: unknown[] = [];
  for await (const item of bench.call()) items.push(item);
  assert.deepEqual(items, [{ n: 1 }, { n: 2 }]);

  const returned = await (async () => await bench.call())() as AsyncIterable<unknown> & {
    trailer: Promise<Metadata>;
  };
  assert.equal("then" in returned, false);
  const again: unknown[] = [];
  for await (const item of returned) again.push(item);
  assert.deepEqual(again, [{ n: 1 }, { n: 2 }]);
  assert.equal((await returned.trailer).get("count"), "2");
});

describe("interceptors of calls", () => {
  test("an interceptor cannot keep a call past its deadline", async () => {
    const hang: Interceptor = () => () => new Promise(() => {});
    const bench = new Bench({ a: answers }, { interceptors: [hang] });
    const call = bench.call({ timeout: 100 });
    const failed = assert.rejects(Promise.resolve(call), { status: "deadline_exceeded" });
    await bench.clock.advance(100);
    await failed;
    const attempt = new Bench({ a: answers }, { attemptInterceptors: [hang] });
    const stuck = assert.rejects(Promise.resolve(attempt.call({ timeout: 100 })), {
      status: "deadline_exceeded",
    });
    await attempt.clock.advance(100);
    await stuck;
    assert.equal(attempt.outcomes.length, 1, "the node is not busy with it any more");
  });

  for (const around of ["interceptors", "attemptInterceptors"] as const) {
    test(`time spent in interceptors counts towards the call's timeout (${around})`, async () => {
      let turn: PromiseWithResolvers<void> | undefined = undefined;
      const slow: Interceptor = (next) => async (invocation) => {
        await turn?.promise;
        return await next(invocation);
      };
      const bench = new Bench({ a: answers }, { [around]: [slow] });
      await bench.call();
      turn = Promise.withResolvers();
      const call = bench.call({ timeout: 100 });
      await bench.clock.advance(60);
      turn.resolve();
      assert.deepEqual(await call, { ok: true });
      assert.equal(bench.heads[1]!.timeout, 40, "the connection is open: nothing else takes time");
    });

    test(`an interceptor sends nothing after the call has ended (${around})`, async () => {
      const turn = Promise.withResolvers<void>();
      const told = Promise.withResolvers<unknown>();
      const slow: Interceptor = (next) => async (invocation) => {
        await turn.promise;
        try {
          return await next(invocation);
        } catch (error) {
          told.resolve(error);
          throw error;
        }
      };
      const bench = new Bench({ a: answers }, { [around]: [slow] });
      const controller = new AbortController();
      const call = bench.call({ signal: controller.signal });
      const failed = assert.rejects(Promise.resolve(call), { status: "canceled" });
      controller.abort();
      await failed;
      turn.resolve();
      assert.equal((await told.promise as MuonError).status, "canceled");
      assert.equal(bench.heads.length, 0);
      assert.equal(bench.outcomes.length, bench.picks.length, "each pick gets its outcome, once");
    });
  }

  test("an interceptor can call next again only after the first one has ended", async () => {
    let fail = true;
    const node: Behaviour = (head, sink) => {
      const was = fail;
      fail = false;
      return was ? sink.fail(new MuonError("aborted", "changed meanwhile")) : answers(head, sink);
    };
    const twice: Interceptor = (next) => async (invocation) => {
      try {
        return await next(invocation);
      } catch {
        return await next(invocation);
      }
    };
    const bench = new Bench({ a: node }, { interceptors: [twice] });
    assert.deepEqual(await bench.call(), { ok: true });

    const atOnce: Interceptor = (next) => async (invocation) =>
      (await Promise.all([next(invocation), next(invocation)]))[0];
    const torn = new Bench({ a: answers }, { interceptors: [atOnce] });
    await assert.rejects(Promise.resolve(torn.call()), { status: "failed_precondition" });
  });

  test("an interceptor that has responded by itself can call next in the background, with retries", async () => {
    const refreshed = Promise.withResolvers<unknown>();
    const turn = Promise.withResolvers<void>();
    const stale: Interceptor = (next) => (invocation) => {
      refreshed.resolve(turn.promise.then(() => next(invocation)));
      return { stale: true };
    };
    const bench = new Bench({ a: fails(draining), b: answers }, { interceptors: [stale] });
    assert.deepEqual(await bench.call(), { stale: true });
    turn.resolve();
    assert.deepEqual(await refreshed.promise, { ok: true });
    assert.deepEqual(bench.picks, ["a", "b"]);
  });

  test("a canceled call counts as one failure, although an interceptor returns its stream later", async () => {
    const trailer = Promise.withResolvers<Metadata>();
    const stream: ClientStream = {
      send: () => undefined,
      end() {},
      cancel: trailer.reject,
      header: Promise.resolve(Metadata.EMPTY),
      streaming: Promise.resolve(true),
      trailer: trailer.promise,
      messages: (async function* () {})(),
    };
    const canceling: Interceptor = (next) => async (invocation) => {
      const output = await next(invocation);
      call.cancel();
      return output;
    };
    const bench = new Bench({ a: (_head, sink) => sink.reply(undefined, Metadata.EMPTY, stream) }, {
      interceptors: [canceling],
    });
    const call = bench.call();
    await assert.rejects(Promise.resolve(call), { status: "canceled" });
    await bench.clock.advance(10);
    assert.deepEqual([...bench.client.stats].map(({ errors }) => errors), [1]);
  });

  test("a call keeps the first reason, if its cancellation aborts another of its signals", async () => {
    const [own, handler] = [new AbortController(), new AbortController()];
    const linking: Interceptor = (next) => (invocation) => {
      invocation.signal.addEventListener("abort", () => handler.abort(new Error("second")));
      return next(invocation);
    };
    const { client } = new Bench({ a: silent }, { interceptors: [linking] });
    const call = client.call(new Target({ service: "greeter", member: "hello" }), {}, {
      options: { signal: own.signal },
      parent: { signal: handler.signal, deadline: undefined, forwarded: Metadata.EMPTY },
    });
    own.abort(new Error("first"));
    await assert.rejects(Promise.resolve(call), { detail: "The caller canceled the call: first" });
  });

  test("an interceptor can return its own response, and change the metadata that is sent", async () => {
    const cached: Interceptor = () => () => ({ cached: true });
    assert.deepEqual(await new Bench({}, { interceptors: [cached] }).call(), { cached: true });
    const tenant: Interceptor = (next) => (invocation) => {
      invocation.metadata = invocation.metadata.with({ "x-tenant": "acme" });
      return next(invocation);
    };
    const bench = new Bench({ a: answers }, { attemptInterceptors: [tenant] });
    await bench.call({ metadata: { "x-a": "1" } });
    assert.deepEqual(bench.heads[0]!.metadata.toJSON(), { "x-a": "1", "x-tenant": "acme" });
  });
});

test("a call on an open connection sets no timer, whatever its options are", async () => {
  let speak = true;
  const bench = new Bench({ a: (head, sink) => speak ? answers(head, sink) : undefined });
  await bench.call();
  speak = false;
  const before = bench.clock.pending;
  const controller = new AbortController();
  const call = bench.call({ timeout: 70, metadata: { a: "1" }, signal: controller.signal });
  assert.equal(bench.clock.pending, before);
  assert.equal(bench.heads.at(-1)!.timeout, 70, "the connection keeps the time");
  controller.abort();
  await assert.rejects(Promise.resolve(call), { status: "canceled" });
});

test("a handler's own calls inherit the deadline and cancellation of the call it handles", async () => {
  let speak = true;
  const bench = new Bench({ a: (head, sink) => speak ? answers(head, sink) : undefined });
  const target = new Target({ service: "greeter", member: "hello" });
  const controller = new AbortController();
  const parent = {
    signal: controller.signal,
    deadline: bench.clock.now() + 50,
    forwarded: Metadata.from({ traceparent: "00-1" }),
  };
  await bench.client.call(target, {}, { parent });
  speak = false;
  const call = bench.client.call(target, {}, { parent, options: { metadata: { a: "1" } } });
  assert.equal(bench.heads.at(-1)!.timeout, 50);
  assert.deepEqual(bench.heads.at(-1)!.metadata.toJSON(), { traceparent: "00-1", a: "1" });
  controller.abort();
  await assert.rejects(Promise.resolve(call), { status: "canceled" });
  await assert.rejects(Promise.resolve(bench.client.call(target, {}, { parent })), { status: "canceled" });
});

test("a record that knows no members is looked up by the computed name", () => {
  const target = new Target({ service: "go.greeter", member: "count" });
  const record: ServiceRecord = {
    name: "go.greeter",
    version: "latest",
    metadata: {},
    endpoints: [{ name: "Greeter.Count", request: null, response: null, metadata: { stream: "true" } }],
    nodes: [],
  };
  assert.equal(target.route(record).kind, "bidi");
});
