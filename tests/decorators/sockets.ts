/**
 * What a page sees of methods that take a stream. Checked by `types_test.ts`, never run.
 *
 * @module
 */

import { z } from "zod";
import { contract } from "../../decorators/contract.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import type { Throws } from "../../runtime/base/model/declared_errors.ts";
import { isDeclared, safe } from "../../web/client/mod.ts";
import { createSocketClient } from "../../web/client/sockets.ts";
import { type Equal, is } from "./equal.ts";

const errors = { Banned: { status: "permission_denied", data: z.object({ days: z.number() }) } } as const;
const Line = z.object({ room: z.string(), text: z.string().optional() });

const Chat = contract("chat", {
  live: { input: Line, output: z.object({ at: z.date() }), kind: "bidi", http: "GET /rooms/:room", errors },
  history: { input: Line, output: z.string(), kind: "server" },
});

declare class Totals {
  sum(items: AsyncIterable<bigint>, ctx: Context & Throws<typeof errors>): Promise<bigint>;
  get(id: string): string;
  now(): Date;
}

export async function withContract(error: unknown): Promise<void> {
  const chat = createSocketClient(Chat, { url: "/" });
  is<Equal<keyof typeof chat, "live">>();
  const room = chat.live({ room: "tea" });
  room.send({ room: "tea", text: "Hello" });
  // @ts-expect-error: the text must be a string
  room.send({ room: "tea", text: 1 });
  // @ts-expect-error: a first item needs its room
  chat.live({});
  for await (const { at } of room) is<Equal<typeof at, Date>>();
  is<Equal<ReturnType<typeof room.end>, void>>();
  if (isDeclared(error, chat.live, "Banned")) is<Equal<typeof error.data, { days: number }>>();
}

export async function withClass(): Promise<void> {
  const totals = createSocketClient<Totals>("totals", { url: "/" });
  is<Equal<keyof typeof totals, "sum">>();
  const { output, error } = await safe(totals.sum(1n).end());
  is<Equal<typeof output, bigint | undefined>>();
  is<Equal<NonNullable<typeof error>["type"], "Banned">>();
}
