import type { Context } from "@muon/muon";
import {
  convertToModelMessages,
  isStepCount,
  readUIMessageStream,
  streamText,
  toUIMessageStream,
  type UIMessage,
} from "ai";
import { type Message, messages } from "./messages.ts";
import { model } from "./model.ts";
import { toolsOf } from "./tools.ts";

/** Lets the model continue an answer until that answer ends or needs an approval. */
export async function generate(ctx: Context, room: string, content: UIMessage) {
  const key = `${room}/${content.id}`;
  const stored = await Array.fromAsync(ctx.use(messages).list({ prefix: `${room}/` }));
  const history = [...stored.filter((entry) => entry.key < key).map(({ value }) => value.content), content];
  const attempt = crypto.randomUUID();
  await ctx.use(messages).set(key, { author: "Assistant", content, state: "writing", attempt });
  const save = (state: Message["state"], reason?: string) =>
    ctx.use(messages).update(
      key,
      (row) => row?.attempt === attempt && row.state === "writing" ? { ...row, content, state, reason } : row,
    );
  let saved = content;
  const timer = setInterval(() => {
    if (saved === content) return;
    saved = content;
    save("writing").catch((error) => ctx.log.warn("the text so far was not stored", { error }));
  }, 200);
  try {
    const { stream } = streamText({
      model,
      messages: await convertToModelMessages(history, { ignoreIncompleteToolCalls: true }),
      tools: toolsOf(ctx),
      toolApproval: { createTicket: "user-approval" },
      stopWhen: isStepCount(5),
      abortSignal: ctx.signal,
    });
    const versions = readUIMessageStream({
      message: structuredClone(content), // The SDK changes this object, which a retry needs as it was.
      stream: toUIMessageStream({ stream }),
      terminateOnError: true,
    });
    for await (const version of versions) content = version;
    ctx.signal.throwIfAborted(); // The SDK does not throw, and the step would count as finished.
    await save("complete");
    return content;
  } catch (error) {
    // Keep the provider's own text for the log, because it may name an account or a key.
    await save("incomplete", ctx.signal.aborted ? "It was interrupted" : "The model has failed");
    throw error;
  } finally {
    clearInterval(timer);
  }
}
