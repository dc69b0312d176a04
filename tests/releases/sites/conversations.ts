/**
 * The conversations with a site: fixed ones, and those that a seed combines.
 *
 * @module
 */

import { below, type Random, seeded } from "../../../runtime/system/random.ts";
import { pick } from "../../support/random_values.ts";
import type { Client } from "./client.ts";
import { MIDDLEWARE } from "./program/middleware.ts";
import { ROUTES } from "./program/routes.ts";
import {
  adding,
  ask,
  CALLS,
  CHUNKED,
  chunked,
  ODD_HEADERS,
  ORDER,
  post,
  type Sent,
  SPELLINGS,
  USUAL_HEADERS,
} from "./requests.ts";

/** What a client does on one connection. `text` returns the bytes of a request for the site. */
export type Conversation = (client: Client, text: (sent: Sent) => string) => Promise<unknown>;

const GET = ask("GET ~/orders/7?q=tea");
const POST = post("POST ~/orders", ORDER);
const OWN = Object.keys(ROUTES).map((name) => ask(`GET ~/own/${name}`));
const OWN_POST = post("POST ~/own/body", ORDER);

function using(sent: Sent, names: string): Sent {
  return names === "" ? sent : adding(sent, `X-Use: ${names}`);
}

function single(sent: Sent): Conversation {
  return (client, text) => client.ask(text(sent));
}

/** Sends requests one after the other. */
function inTurn(...requests: Sent[]): Conversation {
  return async (client, text) => {
    for (const sent of requests) await client.ask(text(sent));
  };
}

function pipelined(...requests: Sent[]): Conversation {
  return (client, text) => client.ask(...requests.map((sent, at) => text(adding(sent, `X-Tag: ${at}`))));
}

/** Sends a request in two packets. A negative position counts from the end. */
function split(sent: Sent, at: number): Conversation {
  return async (client, text) => {
    client.begin(text(sent).slice(0, at));
    await client.serverHasRead();
    client.send(text(sent).slice(at));
  };
}

/** Sends the body after `100 Continue`, or after the response. */
function expecting(sent: Sent): Conversation {
  return async (client, text) => {
    client.begin(text(adding(sent, "Expect: 100-continue")).slice(0, -sent.body!.length));
    await client.receives("100 Continue");
    client.send(sent.body!);
  };
}

/** Sends the body only after the response. */
function bodyAfterResponse(sent: Sent): Conversation {
  return async (client, text) => {
    await client.ask(text(sent).slice(0, -sent.body!.length));
    client.send(sent.body!);
  };
}

type Step = "leave" | "halfClose" | "resume";

/** Takes a step as soon as a handler waits, and a text has arrived. `unsent` bytes at the end of the request are never sent. */
function interrupted(sent: Sent, step: Step, { after = "", unsent = 0 } = {}): Conversation {
  return async (client, text) => {
    client.begin(text(sent).slice(0, -unsent || undefined));
    await client.handlerWaits();
    await client.receives(after);
    await client[step]();
  };
}

/** Opens a WebSocket, and waits for the echo of one message. */
function chat(sent: Sent): Conversation {
  const key = `Sec-WebSocket-Key: ${btoa("sixteen bytes ..")}`;
  const upgrade = adding(sent, "Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13", key);
  return async (client, text) => {
    await client.ask(text(upgrade));
    if (client.lines[0]!.includes(" 101 ")) {
      client.send('\x81\x8c\0\0\0\0{"id":"tea"}');
      await client.receives('"tea"}');
    }
    client.leave();
  };
}

function webhook(size: number, ...headers: string[]): Sent {
  return post(
    "POST ~/webhook",
    "\xfftea".repeat(size / 4),
    "Content-Type: application/octet-stream",
    ...headers,
  );
}

const FIRST = { after: "first" };
const LARGE = webhook(300_000);
const LEAVING = ["leave", "halfClose"] as const;

/** Conversations that concern every site. */
export const WITH_METHODS: readonly Conversation[] = [
  ...CALLS.map(single),
  ...SPELLINGS.map((sent) => single(using(sent, "look"))),
  ...ODD_HEADERS.flatMap((headers) =>
    [GET, POST].map((sent) => single(using(adding(sent, ...headers), "look")))
  ),
  ...["/files/300000", "/exports/100000"].map((path) => single(ask(`GET ~${path}`))),
  ...["/exports/10", "/feeds/whole", "/files/10"].flatMap((path) => [
    single(ask(`GET ~${path} HTTP/1.0`)),
    single(ask(`GET ~${path} HTTP/1.0`, "Connection: keep-alive")),
    single(ask(`GET ~${path}`, "Connection: close")),
  ]),
  single(post("POST ~/orders HTTP/1.0", ORDER)),
  single(LARGE),
  single(post(LARGE.line, chunked(LARGE.body!, "tea", LARGE.body!), ...LARGE.headers, CHUNKED)),
  single(post(POST.line, 'b;a=b\r\n{"sku":"a"}\r\n0\r\nX-Trailer: 1\r\n\r\n', CHUNKED, "Trailer: x-trailer")),
  single(post(POST.line, chunked(ORDER), CHUNKED, "Content-Length: 4")),
  ...[3, 30, -ORDER.length - 2, -ORDER.length, -15, -1].map((at) => split(POST, at)),
  split(GET, -1),
  split(post(POST.line, chunked(ORDER), CHUNKED), -4),
  expecting(POST),
  expecting(LARGE),
  inTurn(GET, GET, ask("GET ~/orders/8?q=tea"), POST, post(POST.line, ORDER.replace("2", "3")), GET),
  inTurn(ask("HEAD ~/orders/7"), GET, ask("GET ~/feeds/whole"), LARGE, POST, ask("GET ~/nothing")),
  async (client, text) => {
    await client.ask(text(GET));
    await client.halfClose();
  },
  ...["application/x-ndjson", "text/event-stream"].flatMap((type) => [
    interrupted(ask("GET ~/feeds/paused", `Accept: ${type}`), "resume", FIRST),
    ...LEAVING.map((step) => interrupted(ask("GET ~/live", `Accept: ${type}`), step, FIRST)),
  ]),
  single(ask("HEAD ~/live")),
  ...LEAVING.flatMap((step) => [
    interrupted(ask("GET ~/wait"), step),
    interrupted(using(ask("GET ~/wait"), "signalLate"), step),
    interrupted(using(post("POST ~/wait", ORDER), "signalLate json copyRequest"), step),
    interrupted(using(post("POST ~/wait", chunked(ORDER), CHUNKED), "res signalLate"), step),
  ]),
];

/** Conversations with the routes of an application. */
export const WITH_ROUTES: readonly Conversation[] = [
  ...OWN.map(single),
  single(ask("GET ~/own/ownClose")),
  ...["json", "noBody", "parts", "ownLength", "fetched"].flatMap((name) => [
    single(ask(`HEAD ~/own/${name}`)),
    single(ask(`GET ~/own/${name} HTTP/1.0`, "Connection: keep-alive")),
  ]),
  ...[ORDER, "", LARGE.body!].map((body) => single(post(OWN_POST.line, body))),
  single(ask(OWN_POST.line)),
  single(post("GET ~/own/body", ORDER)),
  single(post("POST ~/own/json", ORDER)),
  single(post("POST ~/own/echo", ORDER)),
  single(ask("GET ~/own/proxy", "Cookie: a=1")),
  single(post("POST ~/own/proxy", ORDER)),
  single(ask("GET ~/own/background")),
  split(OWN_POST, -5),
  expecting(OWN_POST),
  interrupted(ask("GET ~/own/paused"), "resume", FIRST),
  interrupted(ask("GET ~/own/broken"), "resume", FIRST),
  interrupted(ask("GET ~/own/silent"), "resume"),
  ...LEAVING.flatMap((step) => [
    interrupted(ask("GET ~/own/wait"), step),
    interrupted(ask("GET ~/own/live"), step, FIRST),
    interrupted(ask("GET ~/own/liveEvents"), step, FIRST),
    interrupted(post("POST ~/own/upload", ORDER), step, { unsent: 5 }),
    interrupted(post("POST ~/own/upload", chunked(ORDER), CHUNKED), step, { unsent: 5 }),
  ]),
];

/** Conversations with middleware. */
export const WITH_MIDDLEWARE: readonly Conversation[] = [
  ...Object.keys(MIDDLEWARE).flatMap((name) =>
    [GET, POST, OWN_POST].map((sent) =>
      single(using(adding(sent, "Accept-Encoding: gzip", "Origin: http://shop.example"), `res ${name}`))
    )
  ),
  ...CALLS.map((sent) => single(using(sent, "requestId secureHeaders"))),
  ...CALLS.map((sent) => single(using(sent, "look res bytes"))),
  ...["bytes", "cloneText", "rawStream"].map((name) => single(using(LARGE, name))),
  ...["json", "cloneText", "bodyLimit"].flatMap((
    name,
  ) => [split(using(POST, name), -5), expecting(using(POST, name))]),
  single(using(POST, "signIn contextStorage")),
  single(using(POST, "inherited")),
  single(using(GET, "throwText")),
  single(using(GET, "consumeResponse")),
  single(using(post("POST ~/orders/7", ORDER, "X-Method: PUT"), "look methodOverride")),
  single(using(ask("GET ~/paused"), "res shortTimeout pause")),
  inTurn(...Array(2).fill(using(ask("GET ~/orders/latest"), "cache"))),
  inTurn(using(GET, "editHeaders"), using(GET, "editHeaders"), using(GET, "look editHeaders")),
  expecting(using(POST, "basicAuth")),
  ...["replaceResponse", "throwLate"].map((name) => single(using(ask("GET ~/live"), name))),
  ...["compress", "pipeResponse", "wrapResponse", "secureHeaders"].flatMap((name) => [
    interrupted(using(ask("GET ~/feeds/paused"), name), "resume", FIRST),
    interrupted(using(ask("GET ~/live"), name), "leave", FIRST),
  ]),
  ...LEAVING.flatMap((step) => [
    ...["awaitAbort respond", "awaitAbortOfClone respond", "copyRequest awaitAbort respond"]
      .map((names) => interrupted(using(POST, names), step)),
    ...["announce", "announce text"].map((names) => interrupted(using(POST, names), step, { unsent: 5 })),
  ]),
];

/** Conversations for muon's own ports. `fetchHandler` takes no WebSockets, and the servers in front of it leave the others to chance. */
export const WITH_PORT: readonly Conversation[] = [
  ...["look res headersLate", "basicAuth", "replaceResponse"].map((names) =>
    chat(using(ask("GET ~/chat"), names))
  ),
  chat(ask("GET ~/own/json")),
  bodyAfterResponse(webhook(4_200_000, "Expect: 100-continue")),
  bodyAfterResponse(webhook(4_200_000)),
  bodyAfterResponse(post("POST ~/orders", ORDER, "Host: other.example")),
  pipelined(GET, POST, ask("HEAD ~/orders/7"), ask("GET ~/feeds/whole"), post("POST ~/nothing", ORDER), GET),
  bodyAfterResponse(post("POST ~/own/json", ORDER)),
  bodyAfterResponse(post("POST ~/own/json", LARGE.body!)),
  pipelined(...OWN.slice(0, 12), OWN_POST),
  async (client, text) => {
    client.begin(text(ask("GET ~/paused", "X-Tag: first")));
    await client.handlerWaits();
    client.begin(text(POST), text(ask("GET ~/users/2", "X-Tag: last")));
    await client.serverHasRead();
    client.resume();
  },
  (client, text) => client.ask(text(adding(POST, "Content-Length: 0")) + ORDER),
];

/**
 * A guard refuses a request with a large, unread body. Without middleware, only the public port responds, at its deadline.
 * Behind `fetchHandler`, a timer of the other server decides whether the connection goes on.
 */
export const WITH_GUARD: readonly Conversation[] = [
  bodyAfterResponse(using(LARGE, "basicAuth")),
  single(using(LARGE, "bodyLimit")),
];

function some<T>(random: Random, items: readonly T[], most: number): T[] {
  return Array.from({ length: below(random, most + 1) }, () => pick(random, items));
}

/** Only the last request may end the connection: whether a server still reads a further one depends on chance. */
function randomRequest(random: Random, isLast: boolean): Sent {
  const kinds = [CALLS, CALLS, CALLS, [GET, POST, OWN_POST], OWN, ...isLast ? [SPELLINGS] : []];
  const sent = pick(random, pick(random, kinds));
  const odd = isLast
    ? pick(random, pick(random, [[[]], [[]], [[]], [["Connection: close"]], ODD_HEADERS]))
    : [];
  const names = some(random, Object.keys(MIDDLEWARE), 4);
  return using(adding(sent, ...some(random, USUAL_HEADERS, 3), ...odd), names.join(" "));
}

/** Returns one to three requests on one connection, with random headers and middleware. */
export function randomConversation(seed: number): Conversation {
  const random = seeded(seed);
  const length = 1 + below(random, 3);
  return inTurn(...Array.from({ length }, (_, at) => randomRequest(random, at === length - 1)));
}
