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
  @Method({ input: Post, http: "POST /rooms/:room/messages" })
  async say(input: z.infer<typeof Post>, ctx: Context) {
    await post(ctx, input);
  }

  @Method({ ...socket, http: "GET /rooms/:room/messages" })
  async *messages(input: AsyncIterable<z.infer<typeof Room>>, ctx: Context) {
    for await (const { room } of input) yield* ctx.use(messages).watch({ prefix: `${room}/` });
  }

  @Method({ ...socket, http: "GET /rooms/:room/people" })
  async *people(input: AsyncIterable<z.infer<typeof Room>>, ctx: Context) {
    for await (const { room } of input) {
      ctx.waitUntil(stayPresent(ctx, `${room}/${crypto.randomUUID()}`));
      yield* ctx.use(present).watch({ prefix: `${room}/` });
    }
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
