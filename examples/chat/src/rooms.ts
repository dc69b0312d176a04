import { setTimeout as sleep } from "node:timers/promises";
import { type Context, Method, Service } from "@muon/muon";
import { accountOf, allow, kv } from "@muon/muon/os";
import * as z from "zod";
import { Post, Room } from "./inputs.ts";
import { messageIds, messages, post } from "./messages.ts";

const present = kv("chat.present", z.string());
const socket = { kind: "bidi", input: Room, output: z.unknown(), endless: true } as const;

@Service("rooms", { uses: [messages, messageIds, present], interceptors: [allow("*")] })
export class Rooms {
  @Method({ input: Post, output: z.string(), http: "POST /rooms/:room/messages" })
  say(input: z.infer<typeof Post>, ctx: Context) {
    return post(ctx, input);
  }

  @Method({ ...socket, http: "GET /rooms/:room/messages" })
  async *messages(input: AsyncIterable<z.infer<typeof Room>>, ctx: Context) {
    for await (const { room } of input) {
      yield* withHeartbeats(ctx.use(messages).watch({ prefix: `${room}/` }));
    }
  }

  @Method({ ...socket, http: "GET /rooms/:room/people" })
  async *people(input: AsyncIterable<z.infer<typeof Room>>, ctx: Context) {
    for await (const { room } of input) {
      ctx.waitUntil(stayPresent(ctx, `${room}/${crypto.randomUUID()}`));
      yield* withHeartbeats(ctx.use(present).watch({ prefix: `${room}/` }));
    }
  }
}

/** Adds an item after five quiet seconds, so that a page can tell a quiet room from a dead socket. */
async function* withHeartbeats<T>(watch: AsyncIterable<T>) {
  const changes = watch[Symbol.asyncIterator]();
  for (let next = changes.next();;) {
    const result = await Promise.race([next, sleep(5000, undefined, { ref: false })]);
    if (result?.done) return;
    yield result?.value ?? { type: "heartbeat" };
    if (result) next = changes.next();
  }
}

async function stayPresent(ctx: Context, key: string) {
  while (!ctx.signal.aborted) {
    await ctx.use(present).set(key, accountOf(ctx)!.id, { ttl: 15_000 })
      .catch((error) => ctx.log.warn("presence was not renewed", { error }));
    await sleep(5000, undefined, { signal: ctx.signal }).catch(() => {});
  }
  await ctx.use(present).delete(key);
}
