/** A mock of a language model. Replace this file with one that exports a `model` of your provider. */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { MockLanguageModelV4 } from "ai/test";

type Call = Parameters<MockLanguageModelV4["doStream"]>[0];

const PAUSE = Number(process.env.CHAT_WORD_MS ?? 250);
const ANSWER = "I am only a mock, so I always say the same. While I write, reload the page, press Stop, " +
  "or restart the server. You can also ask me for a ticket.";
const usage = { inputTokens: { total: 0 }, outputTokens: { total: 0 } };

async function* partsOf({ prompt, abortSignal: signal }: Call) {
  const last = prompt.at(-1)!;
  const said = JSON.stringify(last.content);
  if (last.role === "user" && said.includes("fail")) throw new Error("The mock was asked to fail");
  if (last.role === "user" && said.includes("ticket")) {
    const input = JSON.stringify({ title: "Fix the printer" });
    yield { type: "tool-call", toolCallId: crypto.randomUUID(), toolName: "createTicket", input };
    yield { type: "finish", finishReason: { unified: "tool-calls" }, usage };
    return;
  }
  const outcome = said.includes("created") ? "I have created the ticket." : "I have created no ticket.";
  yield { type: "text-start", id: "text" };
  for (
    const delta of (last.role === "tool" ? outcome : ANSWER).split(/(?= )/)
  ) {
    await sleep(PAUSE, undefined, { signal });
    yield { type: "text-delta", id: "text", delta };
  }
  yield { type: "text-end", id: "text" };
  yield { type: "finish", finishReason: { unified: "stop" }, usage };
}

function streamOf(parts: AsyncIterator<unknown>): ReadableStream {
  return new ReadableStream({
    async pull(stream) {
      const { done, value } = await parts.next();
      if (done) stream.close();
      else stream.enqueue(value);
    },
  });
}

export const model = new MockLanguageModelV4({
  doStream: (call) => Promise.resolve({ stream: streamOf(partsOf(call)) }),
});
