/**
 * Speaks to the compiler's language server as an editor does, by the
 * {@link https://microsoft.github.io/language-server-protocol/ | Language Server Protocol}.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { type ChildProcessByStdio, spawn } from "node:child_process";
import type { Readable, Writable } from "node:stream";
import { pathToFileURL } from "node:url";
import { usageOf } from "../server_cpu.ts";

/** No search for imports, and no download of types. */
const SETTINGS = { suggest: { autoImports: false }, disableAutomaticTypeAcquisition: true };

interface Message {
  readonly id?: number | string;
  readonly method?: string;
  readonly params?: { readonly items?: readonly unknown[] };
  readonly result?: unknown;
}

/** A language server with one open project. Ask one question at a time. */
export class Editor implements Disposable {
  readonly #server: ChildProcessByStdio<Writable, Readable, null>;
  readonly #messages: AsyncIterator<Message>;
  readonly #open = new Set<string>();
  #count = 0;

  /** Starts the server of a compiler in a project's folder. */
  static async open(compiler: string, root: string): Promise<Editor> {
    const editor = new Editor(compiler, root);
    const capabilities = { textDocument: { diagnostic: {} }, workspace: { configuration: true } };
    await editor.#ask("initialize", { processId: null, rootUri: pathToFileURL(root).href, capabilities });
    editor.#send({ method: "initialized", params: {} });
    return editor;
  }

  constructor(compiler: string, root: string) {
    this.#server = spawn(compiler, ["--lsp", "--stdio"], { cwd: root, stdio: ["pipe", "pipe", "ignore"] });
    this.#messages = messagesOf(this.#server.stdout);
  }

  /** CPU time of the server so far, in ms. */
  get cpu(): number {
    return usageOf({ pid: this.#server.pid }).cpu / 1_000;
  }

  /** Sets the text of a file, without saving it. */
  write(file: string, text: string): void {
    const textDocument = { uri: pathToFileURL(file).href, version: ++this.#count };
    this.#send(
      this.#open.has(file)
        ? { method: "textDocument/didChange", params: { textDocument, contentChanges: [{ text }] } }
        : {
          method: "textDocument/didOpen",
          params: { textDocument: { ...textDocument, languageId: "typescript", text } },
        },
    );
    this.#open.add(file);
  }

  /** Returns the completions at a position, which counts from 0. */
  complete(file: string, position: { readonly line: number; readonly character: number }): Promise<unknown> {
    return this.#ask("textDocument/completion", {
      textDocument: { uri: pathToFileURL(file).href },
      position,
    });
  }

  /** Returns the errors of a file. */
  errors(file: string): Promise<unknown> {
    return this.#ask("textDocument/diagnostic", { textDocument: { uri: pathToFileURL(file).href } });
  }

  [Symbol.dispose](): void {
    this.#server.kill("SIGKILL");
  }

  async #ask(method: string, params: object): Promise<unknown> {
    const id = ++this.#count;
    this.#send({ id, method, params });
    for (;;) {
      const { done, value: message } = await this.#messages.next();
      if (done) throw new Error(`The language server has ended before it answered ${method}`);
      if (message.method === undefined && message.id === id) return message.result;
      if (message.method === undefined || message.id === undefined) continue;
      const isConfiguration = message.method === "workspace/configuration";
      this.#send({
        id: message.id,
        result: isConfiguration ? message.params?.items?.map(() => SETTINGS) : null,
      });
    }
  }

  #send(message: object): void {
    const body = JSON.stringify({ jsonrpc: "2.0", ...message });
    this.#server.stdin.write(`Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`);
  }
}

async function* messagesOf(output: Readable): AsyncGenerator<Message, void> {
  let unread = Buffer.alloc(0);
  for await (const chunk of output) {
    unread = Buffer.concat([unread, chunk]);
    for (let blank = unread.indexOf("\r\n\r\n"); blank >= 0; blank = unread.indexOf("\r\n\r\n")) {
      const start = blank + 4;
      const end = start + Number(/Content-Length: (\d+)/.exec(unread.toString("latin1", 0, blank))![1]);
      if (end > unread.length) break;
      yield JSON.parse(unread.toString("utf8", start, end));
      unread = unread.subarray(end);
    }
  }
}
