/** The first service of docs/guides/model_answers.md, read by the AI SDK's own chat. `tests/examples/chat/` runs the rest. */
// test: once
// test: installs
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { mkdir, symlink } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { aiSdkFolder, chatAt, textOf } from "../support/ai_sdk.ts";
import { blockWith, Project } from "../support/project.ts";
import { typeErrors } from "../support/type_errors.ts";

/** Sends a word, and the rest when the file `go` exists. It says when it is aborted. */
const MODEL = `
  import { existsSync } from "node:fs";
  import { setTimeout as sleep } from "node:timers/promises";
  import { MockLanguageModelV4 } from "ai/test";

  async function* parts(signal?: AbortSignal) {
    signal?.addEventListener("abort", () => console.log("the model is aborted"));
    yield* [{ type: "text-start", id: "t" }, { type: "text-delta", id: "t", delta: "Hello" }];
    while (!existsSync("go")) await sleep(20, undefined, { signal });
    yield* [{ type: "text-delta", id: "t", delta: " world 😀" }, { type: "text-end", id: "t" }];
    const usage = { inputTokens: { total: 1 }, outputTokens: { total: 3 } };
    yield { type: "finish", finishReason: { unified: "stop" }, usage };
  }

  function streamOf(items: AsyncIterator<unknown>): ReadableStream {
    return new ReadableStream({
      async pull(stream) {
        const { done, value } = await items.next();
        if (done) stream.close();
        else stream.enqueue(value);
      },
    });
  }

  export const model = new MockLanguageModelV4({
    doStream: async ({ abortSignal }) => ({ stream: streamOf(parts(abortSignal)) }),
  });`;
const ANSWER = "Hello world 😀";

let project;

before(async () => {
  project = await Project.of("greeter");
  await project.link(["zod", "@types/node"]);
  await symlink(aiSdkFolder(), join(project.folder, "node_modules", "ai"));
  await mkdir(join(project.folder, "src"));
  await project.write("src/model.ts", MODEL);
  await project.write(
    "src/assistant.ts",
    await blockWith("docs/guides/model_answers.md", "// src/assistant.ts"),
  );
}, { timeout: 300_000 });
after(() => project[Symbol.asyncDispose]());

async function serve(port) {
  await project.write(
    "main.ts",
    `import { run } from "@muon/muon";
    import { defineWeb } from "@muon/muon/web";
    import { Assistant } from "./src/assistant.ts";
    await run(Assistant, { web: defineWeb(), stopTimeout: 300 });`,
  );
  const service = project.start(`bun main.ts --public_address 127.0.0.1:${port}`);
  await service.ready(/muon: assistant/);
  return service;
}

/** Asks a question, and waits for the first word. */
async function ask(url, id) {
  const chat = await chatAt(url, { id });
  const answered = chat.sendMessage({ text: "Hi" });
  await until(() => textOf(chat) === "Hello", { state: () => `${chat.error}` });
  return { chat, answered };
}

test("the types of the guide hold", async () => {
  const compilerOptions = {
    target: "esnext",
    module: "preserve",
    strict: true,
    skipLibCheck: true,
    types: ["node"],
  };
  await project.write(
    "tsconfig.check.json",
    JSON.stringify({
      compilerOptions: { ...compilerOptions, noEmit: true, allowImportingTsExtensions: true },
      include: [],
      files: ["src/assistant.ts"],
    }),
  );
  assert.equal(await typeErrors(join(project.folder, "tsconfig.check.json")), "");
});

test("the chat shows an answer as it grows, and its stop aborts the model", async () => {
  const [port] = await freePorts(1);
  await using service = await serve(port);
  const url = `http://127.0.0.1:${port}`;
  await (await ask(url, "stopped")).chat.stop();
  await service.ready(/the model is aborted/);

  const { chat, answered } = await ask(url, "whole");
  await project.write("go", "");
  await answered;
  assert.deepEqual([chat.status, textOf(chat)], ["ready", ANSWER]);
});
