/** The option `resumeBy` at each door, with the typed client and with the requests of an `EventSource`. */
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { type Context, contract, lastEventIdOf, Method, MuonError, Service } from "../../mod.ts";
import { createClient } from "../../web/client/mod.ts";
import { Answers, IDS, web } from "../fixtures/answers.ts";
import { apiDoor, commandDoor, publicDoor, siteDoors } from "../support/entry_points.ts";

const EVENTS = { accept: "text/event-stream" };
const idsOf = async (items) => (await Array.fromAsync(items)).map(({ id }) => id);
const idsIn = (text) => [...text.matchAll(/^id: (.*)$/gm)].map(([, id]) => id);

/** Lets the typed client connect again without a pause. */
function skipPauses(t) {
  const { setTimeout } = globalThis;
  globalThis.setTimeout = (resume, ms, ...rest) =>
    setTimeout(resume, new Error().stack.includes("reopen.ts") ? 10 : ms, ...rest);
  t.after(() => globalThis.setTimeout = setTimeout);
}

/** Returns a `fetch` that cuts each stream off where a pattern ends, and the ids that its requests have sent. */
function cutting(pattern, times = Infinity) {
  const sent = [];
  const cut = async (request) => {
    const response = await fetch(request);
    if (response.headers.get("content-type") !== "text/event-stream") return response;
    const text = await response.text();
    const isCut = sent.push(request.headers.get("last-event-id")) <= times;
    return new Response(isCut && pattern.exec(text)?.[0] || text, response);
  };
  return { fetch: cut, sent };
}

/** The first item, and the id of the second without its data. */
const ONE_ITEM = /^[^]*?\ndata: .*\n\nid: .*\n/;
const NO_ITEM = /^:\n\n/;

async function assertIdsSurvive({ address }) {
  const read = async (headers) =>
    await (await fetch(`http://${address}/all`, { method: "POST", headers: { ...EVENTS, ...headers } }))
      .text();
  const ids = idsIn(await read({}));
  assert.deepEqual([ids.length, ids[0], ids.indexOf("end")], [IDS.length + 1, "1", IDS.length]);
  for (const [at, id] of ids.slice(0, -1).entries()) {
    assert.deepEqual(idsIn(await read({ "last-event-id": id })), ids.slice(at + 1));
  }
}

test("every id becomes the id of its event, and returns to the method", async (t) => {
  skipPauses(t);
  await using site = await siteDoors([Answers], web);
  await site.each(async (door) => {
    await assertIdsSurvive(door);
    const url = `http://${door.address}`;
    const { fetch, sent } = cutting(ONE_ITEM);
    const answers = createClient("answers", { url, routes: true, reconnect: true, fetch });
    assert.deepEqual(await idsOf(answers.all()), IDS);
    assert.equal(sent.length, IDS.length);
    for (const [at, lastEventId] of IDS.entries()) {
      const rest = createClient("answers", { url, routes: true }).all(undefined, { lastEventId });
      assert.deepEqual(await idsOf(rest), IDS.slice(at + 1));
    }
  });
  await using plain = await publicDoor([Answers]);
  await assertIdsSurvive(plain);
});

const Row = z.object({ id: z.union([z.bigint(), z.number(), z.string()]).optional() });
const stream = { output: Row, kind: "server", resumeBy: "id" } as const;
const Rows = contract("rows", {
  change: { ...stream, http: "POST /change" },
  repeatable: { ...stream, http: "POST /repeatable", idempotent: true },
  read: { ...stream, http: "GET /read" },
  named: stream,
  live: { ...stream, http: "POST /live", endless: true },
  kinds: { ...stream, http: "GET /kinds" },
  empty: { ...stream, output: Row.optional(), http: "GET /empty" },
  failing: { ...stream, http: "GET /failing" },
  long: { ...stream, http: "GET /long" },
});

async function* rowsAfter(ctx) {
  for (let id = Number(lastEventIdOf(ctx) ?? 0) + 1; id <= 3; id++) yield { id };
}

@Service(Rows)
class RowService {
  change(_, ctx) {
    return rowsAfter(ctx);
  }
  repeatable(_, ctx) {
    return rowsAfter(ctx);
  }
  read(_, ctx) {
    return rowsAfter(ctx);
  }
  named(_, ctx) {
    return rowsAfter(ctx);
  }
  live(_, ctx) {
    return rowsAfter(ctx);
  }
  async *kinds(_, ctx) {
    if (lastEventIdOf(ctx) !== undefined) return yield { id: `after ${lastEventIdOf(ctx)}` };
    yield* [{ id: 2n ** 64n + 1n }, {}, { id: 0 }];
  }
  async *empty() {
    yield* [undefined, { id: 1 }];
  }
  async *failing() {
    yield { id: 1 };
    throw new MuonError("unavailable", "closed on Sundays");
  }
  async *long() {
    yield* [{ id: "x".repeat(4_096) }, { id: "x".repeat(4_097) }];
  }
}

test("before the first id, the typed client repeats only a method that may run twice", async (t) => {
  skipPauses(t);
  await using site = await siteDoors([RowService], web, { native: false });
  await site.each(async ({ address }) => {
    const rows = (pattern, options = {}) =>
      createClient(Rows, {
        url: `http://${address}`,
        reconnect: true,
        fetch: cutting(pattern, 1).fetch,
        ...options,
      });
    const cutOff = { status: "unavailable", detail: /cut off/ };
    for (const method of ["repeatable", "read", "live"]) {
      assert.deepEqual(await idsOf(rows(NO_ITEM)[method]()), [1, 2, 3]);
    }
    await assert.rejects(idsOf(rows(NO_ITEM).change(undefined, { lastEventId: null })), cutOff);
    assert.deepEqual(await idsOf(rows(NO_ITEM).change(undefined, { lastEventId: 1 })), [2, 3]);
    assert.deepEqual(await idsOf(rows(ONE_ITEM).change()), [1, 2, 3]);
    await assert.rejects(idsOf(rows(ONE_ITEM, { reconnect: false }).read()), cutOff);
    await assert.rejects(idsOf(rows(/$^/).failing()), { detail: "closed on Sundays" });
    await assert.rejects(idsOf(rows(/$^/).read(undefined, { lastEventId: { id: 1 } })), {
      status: "invalid_argument",
      detail: /lastEventId must be a string/,
    });
  });
});

test("a bigint and 0 are ids, an item without an id keeps the last one, and an id must fit into a header", async (t) => {
  skipPauses(t);
  await using site = await siteDoors([RowService], web, { native: false });
  await site.each(async ({ address }) => {
    const url = `http://${address}`;
    const read = async (path) => await (await fetch(url + path, { headers: EVENTS })).text();
    assert.deepEqual(idsIn(await read("/empty")), ["1", "end"]);
    const big = 2n ** 64n + 1n;
    assert.deepEqual(idsIn(await read("/kinds")), [`${big}`, "0", "end"]);
    const rows = createClient(Rows, { url, reconnect: true, fetch: cutting(/^[^]*?\{\}\n\n/, 1).fetch });
    assert.deepEqual(await idsOf(rows.kinds()), [big, undefined, `after ${big}`]);
    assert.deepEqual(await idsOf(rows.kinds(undefined, { lastEventId: 0 })), ["after 0"]);
    assert.match(await read("/long"), /^:\n\nid: x{4096}\ndata: .*\n\nevent: error\nid: end\n.*"internal"/);
  });
});

test("a call by name resumes, too", async (t) => {
  skipPauses(t);
  await using _own = await publicDoor([RowService]);
  await using door = await commandDoor("api", "--expose rows");
  const options = { url: `http://${door.address}`, reconnect: true, fetch: cutting(ONE_ITEM).fetch };
  assert.deepEqual(await idsOf(createClient("rows", options).named()), [1, 2, 3]);
});

const aborted = (signal) =>
  signal.aborted || new Promise((resolve) => signal.addEventListener("abort", resolve));

/** Sends one item, and ends only if it has resumed. */
@Service("deployed")
class Deployed {
  @Method({ output: Row, http: "POST /cut", resumeBy: "id" })
  async *cut(_, ctx: Context) {
    yield { id: `after ${lastEventIdOf(ctx)}` };
    if (lastEventIdOf(ctx) === undefined) await aborted(ctx.signal);
  }

  @Method({ output: Row, http: "POST /leaving", resumeBy: "id" })
  async *leaving(_, ctx: Context) {
    yield { id: `after ${lastEventIdOf(ctx)}` };
    if (lastEventIdOf(ctx) === undefined) await aborted(ctx.stopping);
  }
}

for (const atGateway of [false, true]) {
  test(`a stream that is not endless survives a deployment ${atGateway ? "behind a gateway" : "of its port"}`, async (t) => {
    skipPauses(t);
    await using old = await publicDoor([Deployed], { web });
    await using gateway = atGateway ? await apiDoor(web, "--api_auth none") : undefined;
    const deployed = createClient("deployed", {
      url: `http://${(gateway ?? old).address}`,
      routes: true,
      reconnect: true,
    });
    const streams = await Promise.all([deployed.cut(), deployed.leaving()]);
    const read = Promise.all(streams.map(idsOf));
    await old.service.stop();
    await using _next = await publicDoor([Deployed], { web, publicAddress: old.address });
    assert.deepEqual(await read, Array(2).fill(["after undefined", "after after undefined"]));
  });
}

for (const door of ["a site", "muon api"]) {
  test(`a stop tells an EventSource at ${door} to connect again, and keeps its id`, async () => {
    await using own = await publicDoor([Answers], { web });
    await using api = door === "muon api" ? await commandDoor("api") : undefined;
    const open = () => fetch(`http://${(api ?? own).address}/next`, { headers: EVENTS });
    const text = (await open()).text();
    await own.service.stop();
    const retry = /event: error\nretry: \d+\ndata: .*"type":"error","errorText":".+"\}\n\n$/;
    assert.match(await text, retry);
    assert.deepEqual(idsIn(await text), ["1"]);
    if (api !== undefined) assert.match(await (await open()).text(), retry);
  });
}

test("a method's own timeout does not limit the first item of a resumed stream", async () => {
  @Service("quiet")
  class Quiet {
    @Method({ output: Row, http: "GET /quiet", resumeBy: "id", timeout: 50 })
    async *rows(_, ctx: Context) {
      await new Promise((resolve) => setTimeout(resolve, 300));
      yield* rowsAfter(ctx);
    }
  }
  await using site = await siteDoors([Quiet], web);
  await site.each(async ({ address }) => {
    const quiet = createClient("quiet", { url: `http://${address}`, routes: true });
    await assert.rejects(idsOf(quiet.rows()), { status: "deadline_exceeded" });
    assert.deepEqual(await idsOf(quiet.rows(undefined, { lastEventId: 2 })), [3]);
  });
});
