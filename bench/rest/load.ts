/**
 * Requests a route, with the headers that `fetch` sends, and compares each body whole.
 *
 *   load.ts hello|order
 */
import { Buffer } from "node:buffer";
import process from "node:process";
import { httpClient } from "../http_client.ts";
import { load, settings } from "../load.ts";
import { workloadOf } from "../workload/workloads.ts";
import { type Routed, ROUTES } from "./routes.ts";

const [name = ""] = process.argv.slice(2);
const { input, handle } = workloadOf(name);
const route = ROUTES[name as Routed];
const { address } = settings();

const HEADERS = `Host: ${address}\r\nConnection: keep-alive\r\nUser-Agent: bench\r\nAccept: */*\r\n` +
  "Accept-Encoding: gzip, deflate, br\r\n";

function bytesOf(value: unknown): string {
  return Buffer.from(JSON.stringify(value)).toString("latin1");
}

function requestOf(value: unknown): string {
  if (route.startsWith("GET")) {
    return `${route.replace(":name", (value as { name: string }).name)} HTTP/1.1\r\n${HEADERS}\r\n`;
  }
  const body = bytesOf(value);
  return `${route} HTTP/1.1\r\n${HEADERS}Content-Type: application/json\r\n` +
    `Content-Length: ${body.length}\r\n\r\n${body}`;
}

const calls = await Promise.all(
  Array.from({ length: 1024 }, async (_, n) => (
    { request: requestOf(input(n)), expected: bytesOf(await handle(input(n))) }
  )),
);
const send = httpClient(address);
await load(async (n) => {
  const { request, expected } = calls[n % calls.length]!;
  const body = await send(request);
  if (body !== expected) throw new Error(`wrong answer: ${body}`);
});
