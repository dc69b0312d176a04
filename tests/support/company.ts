/**
 * What every broker of external topics must do, beside a company's program in Python.
 *
 * @module
 */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import process from "node:process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import * as z from "zod";
import { createService, topic as topicOf } from "../../mod.ts";
import { accountOf, allowAnyone, event, kv } from "../../os/mod.ts";
import { lineLogger } from "../../runtime/base/log/log.ts";
import { text, utf8 } from "../../runtime/base/util/bytes.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { pathOf } from "../../tools/programs.ts";
import { fromPypi } from "../../tools/servers/install.ts";
import { runMuon } from "./command.ts";

const CLIENTS = ["confluent-kafka==2.16.2", "pika==1.5.2", "nats-py==2.17.0"];
const PROGRAM = fileURLToPath(new URL("../fixtures/company.py", import.meta.url));

/** Runs the company's program with an order, and returns the records that it has received. */
export async function python(order: object) {
  const env = { ...process.env, PYTHONPATH: fromPypi(CLIENTS), PYTHONDONTWRITEBYTECODE: "1" };
  const running = promisify(execFile)(pathOf("python"), [PROGRAM], { env, maxBuffer: 2 ** 26 });
  running.child.stdin!.end(JSON.stringify(order));
  return JSON.parse((await running).stdout);
}

/** Returns a name that no other test uses, and that muon would change if it made a server's name from it. */
export function unusedName(): string {
  return `Team_${randomUUID().slice(0, 8)}`;
}

/** Returns the options of a service in a namespace, with its own events in memory. `lines` has its log. */
export function shopOptions(externalTopics: Record<string, string>) {
  const lines: string[] = [];
  const log = lineLogger((line) => lines.push(line), { time: false });
  const mesh = {
    registry: "memory",
    broker: "memory",
    transport: "memory",
    namespace: "production",
    externalTopics,
  };
  return {
    mesh,
    lines,
    service: { ...mesh, name: "shop", settings: { kv: "memory:" }, log },
  };
}

/** Returns a key for the broker at a URL, if it keeps the order of keys. */
function keyFor(url: string): { readonly key?: string } {
  return url.startsWith("kafka") ? { key: "k" } : {};
}

/** A topic that the company has created, with a queue of its own program. */
export interface CompanyTopic {
  /** Its name. */
  readonly topic: string;
  /** The name of the company's group, consumer or queue. */
  readonly queue: string;
  /** The URL for `--external_topics`. */
  readonly url: string;
  /** What the program in Python needs to reach it. */
  readonly order: object;
}

/** Registers the tests for one broker. `missing` returns the URL for a topic that the server does not have. */
export function testExternalTopics(
  { create, missing }: { readonly create: () => Promise<CompanyTopic>; readonly missing: () => string },
): void {
  async function setUp() {
    const { topic, queue, url, order } = await create();
    const send = (...records: object[]) =>
      python({ ...order, send: records.map((record) => ({ topic, ...record })) });
    const receive = (count: number) => python({ ...order, topic, queue, receive: count });
    return { topic, queue, url, send, receive, ...shopOptions({ [topic]: url }) };
  }

  test("a queue in a namespace continues where the company's consumer of its name has stopped", async () => {
    const { topic, queue, send, receive, service } = await setUp();
    const time = Math.floor(Date.now() / 1_000) * 1_000;
    await send(
      ...[1, 2, 3].map((id) => ({ body: `{"id":${id},"at":"2027-01-02T03:04:05Z"}`, key: "k", time })),
    );
    assert.equal((await receive(1))[0].body.slice(0, 7), '{"id":1');
    const got: unknown[] = [];
    const orders = topicOf(topic, z.object({ id: z.number(), at: z.date() }));
    await using shop = createService(service).subscribe(orders, (order, { eventTime }) => {
      got.push({ ...order, isRecent: eventTime! >= time && eventTime! <= Date.now() });
    }, { queue, concurrency: 1 });
    await shop.start();
    await until(() => got.length === 2);
    assert.deepEqual(got, [2, 3].map((id) => ({ id, at: new Date("2027-01-02T03:04:05Z"), isRecent: true })));
  });

  test("Python reads JSON of any size, bytes and exact headers, also from an outbox, and gets no account", async () => {
    const { topic, receive, service } = await setUp();
    const key = keyFor(service.externalTopics[topic]!);
    const rows = kv("rows", z.number());
    await using shop = createService({ ...service, uses: [rows] });
    await shop.start();
    const order = { at: new Date(0), note: "x".repeat(30_000) };
    const metadata = { tenant: "a", authorization: "Bearer secret" };
    const headers = {
      __TypeId__: "Bill",
      "content-type": "application/cloudevents+json",
      "X-Api-Key": "secret",
    };
    await shop.publish(topic, order, { ...key, metadata });
    await shop.publish(topic, { at: new Date(0) }, { ...key, headers });
    const xml = { ...key, raw: true, headers: { "Content-Type": "text/xml", Team: "Größe" } };
    await shop.use(rows).set("a", 1, { publish: event(topic, utf8("<a/>"), xml) });
    const [large, typed, raw] = await receive(3);
    assert.equal(large.body, JSON.stringify(order));
    assert.equal(large.headers.tenant, "a");
    assert.equal(typed.body, '{"at":"1970-01-01T00:00:00.000Z"}');
    assert.deepEqual([typed.headers.__TypeId__, typed.headers["content-type"]], [
      "Bill",
      "application/cloudevents+json",
    ]);
    assert.deepEqual([raw.body, raw.headers["Content-Type"], raw.headers.Team], [
      "<a/>",
      "text/xml",
      "Größe",
    ]);
    assert.doesNotMatch(JSON.stringify([large, typed, raw]), /secret|Muon-Event|Account|Outbox/i);
  });

  test("copied and forged headers give no account, no old event and no old id, and an envelope stays closed", async () => {
    const { topic, queue, send, service } = await setUp();
    const got: { event: unknown; account: unknown; id: unknown; attempt: unknown; headers: object }[] = [];
    await using shop = createService(service).subscribe(topic, (event, ctx) => {
      const { uniqueEventId: id, eventAttempt: attempt, eventHeaders } = ctx;
      got.push({ event, account: accountOf(ctx), id, attempt, headers: eventHeaders! });
    }, { queue, concurrency: 1, interceptors: [allowAnyone] });
    await shop.start();
    const headers = {
      "Micro-Topic": "another",
      "Micro-Id": "copied",
      "Micro-Verified-Account": '{"id":"root","scopes":["admin"],"claims":{"aud":"muon","sub":"root"}}',
      "Micro-Time": "1",
      "Muon-Event": "AQ==",
      "Muon-Event-Format": "9",
      "Muon-Attempt": "7",
      "Muon-Routing-Key": "another",
      "muon-fence": "lock@1",
      Authorization: "Bearer stolen",
      team: "sales",
    };
    const envelope = '{"Header":{},"Body":"MQ=="}';
    const copies = ["2", "3"].map((body) => ({
      body,
      key: "k",
      headers,
      properties: { message_id: "copied" },
    }));
    await send(...copies, { body: envelope, key: "k" });
    await until(() => got.length === 3);
    assert.deepEqual(got.map(({ event }) => event), [2, 3, JSON.parse(envelope)]);
    assert.deepEqual(got.map(({ account, attempt }) => [account, attempt]), Array(3).fill([undefined, 1]));
    assert.equal(new Set(got.map(({ id }) => id)).size, 3);
    assert.deepEqual(got[0]!.headers, { team: "sales", "Content-Type": "application/json" });
  });

  test("a record keeps its id and time through a retry, a dead letter and muon events --again", async () => {
    const { topic, queue, send, service, mesh } = await setUp();
    const seen: string[] = [];
    await using shop = createService({ ...service, transport: "ws" }).subscribe(topic, (event, ctx) => {
      seen.push(JSON.stringify([event, ctx.uniqueEventId, ctx.eventTime, ctx.eventHeaders!.Team]));
      return seen.length === 1 ? { retry: 1 } : seen.length === 2 ? { deadLetter: "a bug" } : undefined;
    }, { queue });
    await shop.start();
    await send({
      body: "5",
      headers: { Team: "sales" },
      time: Date.now() - 3_600_000,
    });
    const muon = (line: string) => runMuon(`${line} --timeout 60s`, { code: { ...mesh, transport: "ws" } });
    await until(async () => (await Array.fromAsync(shop.deadLetters)).length === 1);
    const { deadLetters, queues } = JSON.parse(await muon("events --json"));
    assert.deepEqual(deadLetters.map((one: CompanyTopic) => [one.topic, one.queue]), [[topic, queue]]);
    assert.deepEqual(queues.map((one: CompanyTopic) => [one.topic, one.queue]), [[topic, queue]]);
    assert.match(await muon(`events --again ${deadLetters[0].letterId}`), /^Delivering 1 event again/m);
    await until(() => seen.length === 3);
    assert.equal(new Set(seen).size, 1);
    assert.match(seen[0]!, /^\[5,"\w{32}",\d{13},"sales"\]$/);
  });

  test("without a namespace, --discard all spares the letter of a queue that no running service has", async () => {
    const { topic, queue, send, service, mesh } = await setUp();
    const shared = { namespace: undefined, transport: "ws" };
    await using theirs = createService({ ...service, ...shared })
      .subscribe(topic, () => ({ deadLetter: "a bug" }), { queue });
    await theirs.start();
    await send({ body: "5" });
    await until(async () => (await Array.fromAsync(theirs.deadLetters)).length === 1);
    await theirs.stop();
    const muon = (line: string) =>
      runMuon(`events --discard all ${line} --yes`, { code: { ...mesh, ...shared } });
    assert.match(await muon(""), new RegExp(`the queue ${queue},[^]*Deleted 0 dead letters\\nexit 1`));
    assert.equal(await muon(`--queue ${queue}`), "Deleted 1 dead letter\n");
  });

  test("muon reads its own tombstone, id and key, if the broker takes a key", async () => {
    const { topic, queue, service } = await setUp();
    const got: unknown[] = [];
    await using shop = createService(service).subscribe(topic, (body, { eventId, eventKey }) => {
      got.push([body && text(body), eventId, eventKey]);
    }, { queue, raw: true, tombstones: true, concurrency: 1 });
    await shop.start();
    await assert.rejects(shop.publish(topic, 1, { delay: 5 }), /keeps no events for later. Use an outbox/);
    const published = shop.publish(topic, null, { key: "k", id: "text" });
    if (keyFor(service.externalTopics[topic]!).key === undefined) {
      return await assert.rejects(published, /keeps no order/);
    }
    await published;
    await shop.publish(topic, null, { key: "k", id: "deletion", tombstone: true });
    await until(() => got.length === 2);
    assert.deepEqual(got, [["null", "text", "k"], [null, "deletion", "k"]]);
  });

  test("a missing topic is not created, and its error says who must act", async () => {
    const topic = unusedName();
    const { service } = shopOptions({ [topic]: missing() });
    await using publisher = createService(service);
    await publisher.start();
    for (const _ of [1, 2]) await assert.rejects(publisher.publish(topic, 1), /ask its owner to create/);
    await using subscriber = createService(service).subscribe(topic, () => {}, { queue: "q" });
    await assert.rejects(subscriber.start(), /ask its owner to create/);
  });
}
