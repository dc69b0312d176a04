/**
 * Measures the CPU time of a Worker: of its global scope, of an isolate's first request, and of later requests.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { percentiles } from "../load.ts";
import { type Isolates, type IsolatesOptions, startIsolates } from "./workerd.ts";

/** The time in which the work of `waitUntil` ends, in ms. That work is billed, too. */
const AFTER_RESPONSE = 20;

type Send = (url: string) => Promise<void>;

/** The requests of {@link measureWorker}. */
export interface WorkerRequests {
  /** The number of warm requests that are measured. */
  readonly calls: number;
  /** Whether the Worker is the tutorial's shop, which gets requests for its empty list of books. */
  readonly isShop: boolean;
  /** The headers of a request to the greeter. */
  readonly headers: Readonly<Record<string, string>>;
}

/**
 * Returns CPU times in µs: `global` and `first` for an isolate, `read` and, with an object, `write` for a warm request.
 */
export async function measureWorker(
  options: IsolatesOptions,
  { calls, isShop, headers }: WorkerRequests,
): Promise<Record<string, number>> {
  const startOfOne = await cpuOfStart({ ...options, count: 1 });
  await using isolates = await startIsolates(options);
  const global = (isolates.cpu() - startOfOne) / (options.count - 1);
  const [home = "", ...fresh] = isolates.urls;
  const requests = isShop
    ? { read: listBooks }
    : options.hasObject
    ? await noteRequests(home)
    : { read: (url: string) => greet(url, headers) };
  // On Cloudflare, too, a new isolate starts in a process that is warm.
  for (let n = 0; n < Math.min(calls, 200); n++) await requests.read(home);
  const firsts: number[] = [];
  for (const url of fresh) firsts.push(await cpuOf(isolates, () => requests.read(url)));
  const figures: Record<string, number> = { global, first: percentiles(Float64Array.from(firsts)).p50 };
  for (const [name, send] of Object.entries(requests)) {
    const sendAll = async (): Promise<void> => {
      for (let n = 0; n < calls; n++) await send(fresh[0]!);
    };
    await sendAll();
    figures[name] = await cpuOf(isolates, sendAll) / calls;
  }
  return figures;
}

async function cpuOfStart(options: IsolatesOptions): Promise<number> {
  await using isolates = await startIsolates(options);
  return isolates.cpu();
}

async function cpuOf(isolates: Isolates, work: () => Promise<void>): Promise<number> {
  const before = isolates.cpu();
  await work();
  await sleep(AFTER_RESPONSE);
  return isolates.cpu() - before;
}

async function greet(url: string, headers: WorkerRequests["headers"]): Promise<void> {
  await expect(await fetch(`${url}/hello/John`, { headers }), '{"greeting":"Hello John"}');
}

async function listBooks(url: string): Promise<void> {
  await expect(await fetch(`${url}/books`), "[]");
}

/** Logs in, and writes the note that the requests then read and replace. */
async function noteRequests(home: string): Promise<{ readonly read: Send; readonly write: Send }> {
  const token = await (await fetch(`${home}/login`, { method: "POST" })).json();
  const headers = { authorization: `Bearer ${token}` };
  const put = {
    method: "PUT",
    headers: { ...headers, "content-type": "application/json" },
    body: '{"text":"milk"}',
  };
  const note = '{"id":"a","text":"milk"}';
  const read: Send = async (url) => await expect(await fetch(`${url}/notes/a`, { headers }), note);
  const write: Send = async (url) => await expect(await fetch(`${url}/notes/a`, put), note);
  await write(home);
  return { read, write };
}

async function expect(response: Response, expected: string): Promise<void> {
  const text = await response.text();
  if (text !== expected) throw new Error(`wrong response: ${response.status} ${text}`);
}
