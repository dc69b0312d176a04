/**
 * Requests a route of the site with a browser's headers, and compares each body whole.
 *
 *   load.ts get|post|own
 */
import process from "node:process";
import { BROWSER_HEADERS } from "../browser_headers.ts";
import { httpClient } from "../http_client.ts";
import { load, settings } from "../load.ts";
import type { RouteName } from "./question.ts";
import { findOrder, sampleOrder } from "./site.ts";

/** The text of a request, and the value that its response must have. */
type Exchange = readonly [request: string, output: unknown];

const { address } = settings();

function headOf(route: string, headers: Readonly<Record<string, string | number>> = {}): string {
  const lines = Object.entries({ Host: address, ...BROWSER_HEADERS, ...headers })
    .map(([name, value]) => `${name}: ${value}\r\n`);
  return `${route} HTTP/1.1\r\n${lines.join("")}\r\n`;
}

async function exchangeOf(route: RouteName, id: string): Promise<Exchange> {
  if (route === "get") return [headOf(`GET /orders/${id}`), await findOrder({ id })];
  if (route === "own") return [headOf(`GET /own/${id}`), { id }];
  const body = JSON.stringify(sampleOrder(id, 12));
  const head = headOf("POST /orders", { "Content-Type": "application/json", "Content-Length": body.length });
  return [head + body, { id }];
}

const calls = await Promise.all(Array.from({ length: 1024 }, async (_, n) => {
  const [request, output] = await exchangeOf(process.argv[2] as RouteName, `o-${n}`);
  return { request, expected: JSON.stringify(output) };
}));
const send = httpClient(address);
await load(async (n) => {
  const { request, expected } = calls[n % calls.length]!;
  const body = await send(request);
  if (body !== expected) throw new Error(`wrong answer: ${body}`);
});
