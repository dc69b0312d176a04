/**
 * The AI SDK. It is installed outside of the checkout, when a test first needs it.
 *
 * @module
 */

import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { npmProject } from "../../tools/servers/install.ts";

interface Message {
  readonly role: string;
  readonly parts: readonly { readonly text?: string }[];
}

/** Returns the folder of the package `ai`. */
export function aiSdkFolder(): string {
  return join(npmProject({ ai: "7.1.27", zod: "4.7.4" }), "node_modules", "ai");
}

/** Creates the chat that `useChat` wraps. Its transport has the defaults, but a page's origin is not known here. */
export async function chatAt(origin: string, { id }: { readonly id: string }) {
  const { AbstractChat, DefaultChatTransport } = await import(
    pathToFileURL(join(aiSdkFolder(), "dist", "index.js")).href
  );
  const state = {
    status: "ready",
    messages: [] as Message[],
    pushMessage: (message: Message) => state.messages = [...state.messages, structuredClone(message)],
    popMessage: () => state.messages = state.messages.slice(0, -1),
    replaceMessage: (at: number, message: Message) =>
      state.messages = state.messages.with(at, structuredClone(message)),
    snapshot: (value: unknown) => structuredClone(value),
  };
  return new AbstractChat({ id, state, transport: new DefaultChatTransport({ api: `${origin}/api/chat` }) });
}

/** Returns the text of a chat's last answer. */
export function textOf(chat: { readonly messages: readonly Message[] }): string | undefined {
  return chat.messages.findLast(({ role }) => role === "assistant")?.parts.map(({ text }) => text).join("");
}
