import type { Context } from "@muon/muon";
import { kv } from "@muon/muon/os";
import {
  convertToModelMessages,
  isStepCount,
  isToolUIPart,
  streamText,
  toUIMessageStream,
  type UIMessage,
} from "ai";
import * as z from "zod";
import { messages } from "./messages.ts";
import { model } from "./model.ts";
import { toolsOf } from "./tools.ts";

export const chunks = kv("chat.chunks", z.looseObject({ type: z.string() }));

/** Lets the model continue an answer until that answer ends or needs an approval. */
export async function generate(ctx: Context, room: string, content: UIMessage) {
  const key = `${room}/${content.id}`;
  const stored = await Array.fromAsync(ctx.use(messages).list({ prefix: `${room}/` }));
  const history = [...stored.filter((entry) => entry.key < key).map(({ value }) => value.content), content];
  const stream = crypto.randomUUID();
  await ctx.use(messages).set(key, { author: "Assistant", content, state: "writing", stream });
  let state: "complete" | "incomplete" = "incomplete";
  try {
    const result = streamText({
      model,
      messages: await convertToModelMessages(history, { ignoreIncompleteToolCalls: true }),
      tools: toolsOf(ctx),
      toolApproval: { createTicket: "user-approval" },
      stopWhen: isStepCount(5),
      abortSignal: ctx.signal,
    });
    const output = toUIMessageStream({
      stream: result.stream,
      originalMessages: history,
      onEnd: ({ responseMessage }) => void (content = responseMessage),
    });
    const earlierCalls = content.parts.filter(isToolUIPart).map(({ toolCallId }) => toolCallId);
    let count = 0;
    for await (const chunk of output) {
      if (chunk.type === "error") throw new Error(chunk.errorText);
      // A replay begins with an empty message, in which `useChat` would not find the call of this result.
      if ("toolCallId" in chunk && earlierCalls.includes(chunk.toolCallId)) continue;
      await ctx.use(chunks).set(`${stream}/${`${count++}`.padStart(8, "0")}`, chunk, { ttl: 3_600_000 });
    }
    ctx.signal.throwIfAborted(); // The SDK does not throw, and the step would count as finished.
    state = "complete";
    return content;
  } finally {
    await ctx.use(messages).update(key, (row) => row?.stream === stream ? { ...row, content, state } : row);
  }
}

export async function* follow(ctx: Context, stream: string) {
  const prefix = `${stream}/`;
  let after: string | undefined;
  for await (const _change of ctx.use(chunks).watch({ prefix })) {
    for await (const { key, value } of ctx.use(chunks).list({ prefix, after })) {
      after = key;
      yield value;
      if (value.type === "finish" || value.type === "abort") return;
    }
  }
}
