/**
 * Requests a route of the site as a proxy does for many browsers, and compares each body whole. Paths and headers differ from
 * request to request, and one request in 50 is an `OPTIONS`.
 *
 *   load.ts get|query|post|own|page
 */
import process from "node:process";
import { BROWSER_HEADERS } from "../browser_headers.ts";
import { httpClient } from "../http_client.ts";
import { load, settings } from "../load.ts";
import type { RouteName } from "./question.ts";
import { findOrder, PAGE, sampleOrder } from "./site.ts";

/** The text of a request, and the body that its response must have. */
type Exchange = readonly [request: string, expected: string];

const { address } = settings();

function headOf(route: string, n: number, headers: Readonly<Record<string, string | number>> = {}): string {
  const ofClient = { "X-Forwarded-For": `192.0.2.${n % 250}`, "X-Request-Id": `r${n * 7_919}` };
  const lines = Object.entries({ Host: address, ...BROWSER_HEADERS, ...ofClient, ...headers })
    .map(([name, value]) => `${name}: ${value}\r\n`);
  return `${route} HTTP/1.1\r\n${lines.join("")}\r\n`;
}

async function exchangeOf(route: RouteName, n: number): Promise<Exchange> {
  const id = `o-${n}`;
  if (n % 50 === 49) return [headOf(`OPTIONS /orders/${id}`, n), ""];
  if (route === "get") return [headOf(`GET /orders/${id}`, n), JSON.stringify(await findOrder({ id }))];
  if (route === "query") {
    return [headOf(`GET /search?id=${id}&limit=20&sort=newest`, n), JSON.stringify(await findOrder({ id }))];
  }
  if (route === "own") return [headOf(`GET /own/${id}`, n), JSON.stringify({ id })];
  if (route === "page") return [headOf("GET /page", n), PAGE];
  const body = JSON.stringify(sampleOrder(id, 12));
  const head = headOf("POST /orders", n, {
    "Content-Type": "application/json",
    "Content-Length": body.length,
  });
  return [head + body, JSON.stringify({ id })];
}

const calls = await Promise.all(
  Array.from({ length: 1_000 }, (_, n) => exchangeOf(process.argv[2] as RouteName, n)),
);
const send = httpClient(address);
await load(async (n) => {
  const [request, expected] = calls[n % calls.length]!;
  const body = await send(request);
  if (body !== expected) throw new Error(`wrong answer: ${body}`);
});
