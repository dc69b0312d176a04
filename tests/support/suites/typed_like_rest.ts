/**
 * Sends seeded random calls through a proxy or middleware, once as plain REST and once with the typed client. If REST
 * succeeds, the typed call must succeed, too, and have the same value.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import { type Context, Method, Service } from "../../../mod.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { createClient } from "../../../web/client/mod.ts";

const Input = z.object({
  id: z.string(),
  q: z.string().optional(),
  count: z.int().optional(),
  since: z.date().optional(),
  tags: z.array(z.string()).optional(),
  sizes: z.array(z.int()).optional(),
});
type Input = z.infer<typeof Input>;

/** Each method returns its input. `check` stands for a login check, to which all headers of a request are copied. */
@Service("echo")
export class Echo {
  @Method({ input: Input, output: Input, http: "GET /items/:id" })
  get(input: Input, ctx: Context): Input {
    if (input.count === 1) ctx.setHeader({ "cache-control": "public, max-age=60" });
    if (input.count === 2) ctx.setHeader({ etag: '"same"' });
    return input;
  }

  @Method({ input: Input, output: Input, http: "PUT /items/:id" })
  put(input: Input): Input {
    return input;
  }

  @Method({ input: Input, output: Input, http: "DELETE /items/:id" })
  remove(input: Input): Input {
    return input;
  }

  @Method({ output: z.date(), http: "GET /login/check" })
  check(): Date {
    return new Date(0);
  }
}

type Fetch = (request: Request) => Promise<Response>;

const VERBS = { get: "GET", put: "PUT", remove: "DELETE" } as const;
const WORDS = ["tea", "007", "~", "~d", "a b+c", "a/b", "a?b#c", "%41", "Grüße 🍵", "check", "a/../b"];

/**
 * Compares the two forms of many calls of {@link Echo}.
 *
 * @param url Where the routes are served.
 */
export async function compareWithRest(url: string, fetch: Fetch, seed: number): Promise<void> {
  const random = seeded(seed);
  const pick = <T>(...all: readonly T[]): T => all[Math.floor(random.next() * all.length)]!;
  const list = <T>(next: (at: number) => T): T[] =>
    Array.from({ length: pick(1, 2, 190) }, (_, at) => next(at));
  const browser = revalidating(fetch);
  const client = createClient<Echo>("echo", { url, routes: true, fetch: browser });
  let compared = 0;
  for (let round = 0; round < 150; round++) {
    const member = pick("get", "get", "put", "remove") as keyof typeof VERBS;
    const input: Input = {
      id: pick(...WORDS),
      ...pick<Partial<Input>>(
        {},
        { q: pick(...WORDS) },
        { since: new Date(pick(0, 2e12)) },
        { tags: list((at) => `${pick("tea", "~d")}${at}`.padEnd(35, "0")) },
        { sizes: list((at) => at) },
      ),
      ...pick({}, { count: pick(1, 2, 3) }),
    };
    const plain = await browser(restRequest(url, VERBS[member], input));
    const text = await plain.text();
    if (!plain.ok || JSON.stringify(JSON.parse(text).id) !== JSON.stringify(input.id)) continue;
    const label = `seed ${seed}, round ${round}: ${member} ${JSON.stringify(input).slice(0, 200)}`;
    assert.deepEqual(JSON.parse(text), JSON.parse(JSON.stringify(input)), label);
    for (const _ of [1, 2]) assert.deepEqual(await client[member](input).catch(String), input, label);
    compared++;
  }
  assert.ok(compared > 100, `REST has succeeded only ${compared} times`);
}

function restRequest(url: string, method: string, { id, ...fields }: Input): Request {
  const path = `${url}/items/${encodeURIComponent(id)}`;
  const headers = { "content-type": "application/json" };
  if (method === "PUT") return new Request(path, { method, headers, body: JSON.stringify(fields) });
  const query = Object.entries(JSON.parse(JSON.stringify(fields))).flatMap(([name, value]) =>
    [value].flat().map((item) => `${name}=${encodeURIComponent(String(item))}`)
  );
  return new Request(query.length === 0 ? path : `${path}?${query.join("&")}`, { method });
}

/** Returns a `fetch` with a cache like Chromium's: one copy for each URL, which it revalidates whatever `Vary` says. */
function revalidating(fetch: Fetch): Fetch {
  const copies = new Map<string, { readonly body: string; readonly headers: Headers }>();
  return async (request) => {
    if (request.method !== "GET") return await fetch(request);
    const copy = request.cache === "reload" ? undefined : copies.get(request.url);
    if (copy !== undefined) request.headers.set("if-none-match", copy.headers.get("etag")!);
    const response = await fetch(request);
    if (response.status === 304) return new Response(copy!.body, { headers: copy!.headers });
    if (response.ok && response.headers.has("etag")) {
      copies.set(request.url, { body: await response.clone().text(), headers: response.headers });
    }
    return response;
  };
}
