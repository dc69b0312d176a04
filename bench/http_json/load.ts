/**
 * A load of JSON over HTTP/1.1 that costs the same with any server: requests are made beforehand and written to sockets,
 * kept alive, one request at a time on each; of an answer its status and its body are looked at.
 *
 *   load.ts <path>       a POST with {"name"}
 */
import process from "node:process";
import { httpClient } from "../http_client.ts";
import { load, settings } from "../load.ts";

const path = process.argv[2];
const { address } = settings();

const NAMES = 1024;
const requests = Array.from({ length: NAMES }, (_, n) => {
  const body = JSON.stringify({ name: `user${n}` });
  return `POST ${path} HTTP/1.1\r\nhost: ${address}\r\ncontent-type: application/json\r\n` +
    `content-length: ${body.length}\r\n\r\n${body}`;
});
const answers = Array.from({ length: NAMES }, (_, n) => JSON.stringify({ greeting: `Hello user${n}` }));

const send = httpClient(address);
await load(async (n) => {
  const body = await send(requests[n % NAMES]!);
  if (body !== answers[n % NAMES]) throw new Error(`wrong answer: ${body}`);
});
