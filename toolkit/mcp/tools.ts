/**
 * The exposed methods of the mesh as tools for AI assistants.
 *
 * @module
 */

import { type Mesh, MuonError } from "../../mod.ts";
import { osCredentials } from "../../os/auth/credentials.ts";
import type { Clock, EndpointDescription, EndpointRecord, ServiceRecord } from "../../plugin.ts";
import { declaredOf } from "../../runtime/model/declared_detail.ts";
import { repeatCheck } from "../../runtime/server/rechecks.ts";
import type { Called } from "../../web/access/authorize.ts";
import type { Catalog } from "../../web/gateway/catalog.ts";
import type { Exposure } from "../../web/routing/exposure.ts";
import { jsonLine } from "../cli/view/json.ts";
import { errorForOutside } from "../../web/gateway/outside_error.ts";
import { isObject, type Schema } from "../../web/openapi/json_schema.ts";
import { type Arguments, argumentsOf } from "./arguments.ts";

/** A tool, as `tools/list` returns it. */
export interface Tool {
  /** Its name: `shop_orders_place`. */
  readonly name: string;
  /** Its name for people: `shop.orders place`. */
  readonly title: string;
  /** What it does. */
  readonly description: string;
  /** JSON Schema of its arguments, an object. */
  readonly inputSchema: Schema;
  /** What a client may assume of it. */
  readonly annotations: {
    readonly readOnlyHint: boolean;
    readonly idempotentHint: boolean;
    readonly destructiveHint: boolean;
    readonly openWorldHint: boolean;
  };
}

/** What a tool returned, as `tools/call` returns it. */
export interface ToolResult {
  /** The output, or the error, as text. */
  readonly content: readonly { readonly type: "text"; readonly text: string }[];
  /** Whether it failed. */
  readonly isError?: boolean;
}

/** Options of {@link Tools}. */
export interface ToolsOptions {
  /** The services. */
  readonly catalog: Pick<Catalog, "records" | "describe">;
  /** Calls them. */
  readonly mesh: Pick<Mesh, "call" | "use">;
  /** Clock for streams that do not end. */
  readonly clock: Clock;
  /** Which methods are tools. */
  readonly exposure: Exposure;
  /** Whether methods that may change something are tools, too. */
  readonly allowChanges: boolean;
  /** Rejects if the caller may no longer call a method. It is repeated while a tool runs. @default {no check} */
  readonly recheck?: (called: Called) => Promise<void>;
  /** Most characters of a result. A longer one would fill the assistant's context. @default {100_000} */
  readonly maxResult?: number | undefined;
}

interface Method {
  readonly tool: Tool;
  readonly service: string;
  readonly endpoint: string;
  readonly called: Called;
  readonly inputOf: Arguments["inputOf"];
}

/** Most tools in a list. An assistant reads the whole list before each conversation. */
const MOST_TOOLS = 40;
/** Most values of a stream that are returned. */
const MOST_ITEMS = 50;
const MAX_RESULT = 100_000;
/** How long a stream is read, in ms. */
const STREAM_TIME = 5_000;
/** Tools that `find_tool` returns. */
const FOUND = 10;
/** Longest name that all clients accept, in characters. */
const LONGEST_NAME = 64;

const FIND: Tool = {
  name: "find_tool",
  title: "Find a tool",
  description:
    "Finds tools by words of their names and descriptions. Returns them with the schemas of their arguments. " +
    "Call them with call_tool.",
  inputSchema: {
    type: "object",
    properties: { query: { type: "string", description: "Words, such as: order refund" } },
    required: ["query"],
  },
  annotations: { readOnlyHint: true, idempotentHint: true, destructiveHint: false, openWorldHint: false },
};

const CALL: Omit<Tool, "annotations"> = {
  name: "call_tool",
  title: "Call a tool",
  description: "Calls a tool that find_tool has returned.",
  inputSchema: {
    type: "object",
    properties: { name: { type: "string" }, arguments: { type: "object" } },
    required: ["name"],
  },
};

/** The tools of the mesh as it is now. */
export class Tools {
  readonly #options: ToolsOptions;

  constructor(options: ToolsOptions) {
    this.#options = options;
  }

  /** How many methods are exposed, and left out because they may change something. */
  get leftOut(): number {
    return this.#options.allowChanges
      ? 0
      : this.#exposed().filter(({ endpoint }) => !isReadOnly(endpoint)).length;
  }

  /** Returns all tools; `find_tool` and `call_tool` instead if there are more than 40. */
  async list(): Promise<readonly Tool[]> {
    const methods = await this.#methods();
    if (methods.length <= MOST_TOOLS) return methods.map(({ tool }) => tool);
    const readOnlyHint = methods.every(({ tool }) => tool.annotations.readOnlyHint);
    const annotations = {
      readOnlyHint,
      idempotentHint: false,
      destructiveHint: !readOnlyHint,
      openWorldHint: false,
    };
    return [FIND, { ...CALL, annotations }];
  }

  /**
   * Calls a tool.
   *
   * @param name Its name.
   * @param given Its arguments.
   * @param signal Cancels the call.
   */
  async call(name: string, given: Schema, signal: AbortSignal): Promise<ToolResult> {
    const methods = await this.#methods();
    if (methods.length > MOST_TOOLS) {
      if (name === FIND.name) return found(methods, String(given.query ?? ""));
      if (name === CALL.name) {
        const { name: inner, arguments: rest } = given;
        return await this.#run(methods, { name: String(inner), given: isObject(rest) ? rest : {}, signal });
      }
    }
    return await this.#run(methods, { name, given, signal });
  }

  async #run(
    methods: readonly Method[],
    { name, given, signal }: { readonly name: string; readonly given: Schema; readonly signal: AbortSignal },
  ): Promise<ToolResult> {
    const method = methods.find(({ tool }) => tool.name === name);
    if (method === undefined) {
      return failure(
        `There is no tool ${name}${methods.length > MOST_TOOLS ? ": look for it with find_tool" : ""}`,
      );
    }
    const { service, endpoint, inputOf } = method;
    let input: unknown;
    try {
      input = inputOf(given);
    } catch (error) {
      return failure(`invalid_argument: ${MuonError.from(error).detail}`);
    }
    const { mesh, clock, recheck, maxResult = MAX_RESULT } = this.#options;
    const refusal = new AbortController();
    const checks = recheck &&
      repeatCheck(clock, () => recheck(method.called), (error) => refusal.abort(error));
    try {
      const call = mesh.call(service, endpoint, input, { credentials: mesh.use(osCredentials) });
      const { items, ended } = await this.#read(call, AbortSignal.any([signal, refusal.signal]), maxResult);
      const text = items.join("\n");
      return {
        content: [{
          type: "text",
          text: text.length > maxResult
            ? `${
              text.slice(0, maxResult).toWellFormed()
            }\n(cut off after ${maxResult} of ${text.length} characters; ask for less)`
            : ended
            ? text
            : `${text}\n(more values follow; only these were read)`,
        }],
      };
    } catch (thrown) {
      signal.throwIfAborted();
      const error = refusal.signal.aborted
        ? MuonError.from(refusal.signal.reason)
        : errorForOutside(thrown, service);
      const declared = declaredOf(error);
      const data = declared === undefined ? "" : `\n${jsonLine(declared).slice(0, maxResult).toWellFormed()}`;
      return failure(`${error.status}: ${error.detail}${data}`);
    } finally {
      checks?.cancel();
    }
  }

  /** Reads the values of a call as texts: one, or some of a stream that may not end. */
  async #read(
    call: AsyncIterable<unknown> & { cancel(): void },
    signal: AbortSignal,
    maxResult: number,
  ): Promise<{ readonly items: readonly string[]; readonly ended: boolean }> {
    const items: string[] = [];
    let length = 0;
    let late = false;
    const stop = () => {
      late = true;
      call.cancel();
    };
    signal.addEventListener("abort", stop, { once: true });
    if (signal.aborted) stop();
    let timer: { cancel(): void } | undefined;
    try {
      for await (const item of call) {
        if (items.length === MOST_ITEMS) return { items, ended: false };
        // The client's own timeout holds until the first value.
        timer ??= this.#options.clock.after(STREAM_TIME, stop);
        const text = textOf(item);
        length += text.length;
        items.push(text);
        if (length > maxResult) return { items, ended: false };
      }
      return { items, ended: true };
    } catch (error) {
      if ((late && items.length > 0 || items.length === MOST_ITEMS) && !signal.aborted) {
        return { items, ended: false };
      }
      throw error;
    } finally {
      timer?.cancel();
      signal.removeEventListener("abort", stop);
    }
  }

  #exposed(): readonly { readonly record: ServiceRecord; readonly endpoint: EndpointRecord }[] {
    const { catalog, exposure } = this.#options;
    // Of several versions, the latest describes the method.
    const latest = new Map<string, { readonly record: ServiceRecord; readonly endpoint: EndpointRecord }>();
    for (const record of catalog.records) {
      for (const endpoint of record.endpoints) {
        if (exposure.allows(record, endpoint)) {
          latest.set(`${record.name} ${endpoint.name}`, { record, endpoint });
        }
      }
    }
    return [...latest.values()];
  }

  async #methods(): Promise<readonly Method[]> {
    const { catalog, allowChanges } = this.#options;
    const methods = this.#exposed().filter(({ endpoint }) => allowChanges || isReadOnly(endpoint));
    const names = new Set([FIND.name, CALL.name].filter(() => methods.length > MOST_TOOLS));
    const described = methods.map(async ({ record, endpoint }) => {
      const description = await catalog.describe(record);
      return { record, endpoint, found: description?.endpoints.find(({ name }) => name === endpoint.name) };
    });
    return (await Promise.all(described)).map(({ record, endpoint, found }) => {
      const member = endpoint.metadata.member ?? endpoint.name;
      const name = uniqueName(`${record.name}_${member}`.replaceAll(/[^\w-]/g, "_"), names);
      return methodOf({ name, service: record.name, member, endpoint, found });
    });
  }
}

function methodOf(
  { name, service, member, endpoint, found }: {
    readonly name: string;
    readonly service: string;
    readonly member: string;
    readonly endpoint: EndpointRecord;
    readonly found: EndpointDescription | undefined;
  },
): Method {
  const { schema: inputSchema, inputOf } = argumentsOf(endpoint, found);
  const readOnlyHint = isReadOnly(endpoint);
  return {
    service,
    endpoint: endpoint.name,
    called: { record: { name: service }, method: endpoint },
    inputOf,
    tool: {
      name,
      title: `${service} ${member}`,
      description: found?.description ?? `Calls ${member} of the service ${service}`,
      inputSchema,
      annotations: {
        readOnlyHint,
        idempotentHint: readOnlyHint || endpoint.metadata.idempotent === "true",
        destructiveHint: !readOnlyHint,
        openWorldHint: false,
      },
    },
  };
}

function isReadOnly({ metadata }: EndpointRecord): boolean {
  return metadata.readOnly === "true";
}

function uniqueName(wanted: string, taken: Set<string>): string {
  let name = wanted.slice(0, LONGEST_NAME);
  for (let n = 2; taken.has(name); n++) name = `${wanted.slice(0, LONGEST_NAME - 4)}_${n}`;
  taken.add(name);
  return name;
}

/** Finds the tools that have the most of some words. */
function found(methods: readonly Method[], query: string): ToolResult {
  const words = query.toLowerCase().split(/[^\p{L}\p{N}]+/u).filter((word) => word !== "");
  const scored = methods.map(({ tool }) => {
    const text = `${tool.title} ${tool.description}`.toLowerCase();
    return { tool, score: words.filter((word) => text.includes(word)).length };
  });
  const best = scored.filter(({ score }) => score > 0).sort((a, b) => b.score - a.score).slice(0, FOUND);
  if (best.length > 0) {
    return { content: best.map(({ tool }) => ({ type: "text", text: JSON.stringify(tool) })) };
  }
  const services = [...new Set(methods.map(({ service }) => service))].join(", ");
  return failure(`No tool has one of these words. There are tools of ${services}`);
}

function textOf(value: unknown): string {
  if (value === undefined) return "done";
  return typeof value === "string" ? value : jsonLine(value);
}

function failure(text: string): ToolResult {
  return { content: [{ type: "text", text }], isError: true };
}
