/**
 * Offers the exposed methods of the mesh as tools for AI assistants.
 *
 * @module
 */

import { type Mesh, MuonError } from "../../mod.ts";
import { osCredentials } from "../../os/auth/credentials.ts";
import type { Clock, EndpointDescription, EndpointRecord, ServiceRecord } from "../../plugin.ts";
import { declaredOf } from "../../runtime/base/model/declared_detail.ts";
import { uploadOf } from "../../runtime/base/model/http_route.ts";
import { repeatCheck } from "../../runtime/server/guard.ts";
import type { Called } from "../../web/access/authorize.ts";
import type { Catalog } from "../../web/gateway/catalog.ts";
import type { Exposure } from "../../web/routing/exposure.ts";
import { jsonLine } from "../cli/view/json.ts";
import { errorForOutside } from "../../runtime/base/model/outside_error.ts";
import { isObject, type Schema } from "../../web/openapi/json_schema.ts";
import { type ToolArguments, toolArgumentsOf } from "./arguments.ts";
import { toolOutputSchemaOf } from "./output_schema.ts";

/** A tool, as `tools/list` returns it. */
export interface Tool {
  /** The tool's name, such as `shop_orders_place`. */
  readonly name: string;
  /** The tool's display name, such as `shop.orders place`. */
  readonly title: string;
  /** What the tool does. */
  readonly description: string;
  /** The JSON Schema of the tool's arguments, which are always an object. */
  readonly inputSchema: Schema;
  /** The JSON Schema of the tool's output, if that is one object. */
  readonly outputSchema?: Schema;
  /** Hints for the client about the tool's behaviour, such as whether it is read-only. */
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
  /** The output again, if the tool has an `outputSchema`. */
  readonly structuredContent?: unknown;
  /** Whether the tool call failed. */
  readonly isError?: boolean;
}

/** Options of {@link MeshTools}. */
export interface MeshToolsOptions {
  /** The registered services and their schemas. */
  readonly catalog: Pick<Catalog, "records" | "describe">;
  /** The mesh through which the services are called. */
  readonly mesh: Pick<Mesh, "call" | "use">;
  /** The clock that limits how long an endless stream is read. */
  readonly clock: Clock;
  /** Decides which methods are offered as tools. */
  readonly exposure: Exposure;
  /** Whether methods that may change something are tools, too. */
  readonly allowChanges: boolean;
  /** Rejects if the caller may no longer call a method. The check is repeated while a tool runs. @default {no check} */
  readonly recheck?: (called: Called) => Promise<void>;
  /** The most characters of a result. A longer result would fill the assistant's context. @default {100_000} */
  readonly maxResult?: number | undefined;
}

interface ToolMethod {
  readonly tool: Tool;
  readonly service: string;
  readonly endpoint: string;
  readonly called: Called;
  readonly inputOf: ToolArguments["inputOf"];
}

/** The most tools that are listed directly, because an assistant reads the whole list before each conversation. */
const MAX_LISTED_TOOLS = 40;
/** The most values of a stream that are returned. */
const MAX_STREAM_ITEMS = 50;
const DEFAULT_MAX_RESULT_LENGTH = 100_000;
/** The result of a method that returns nothing. An optional output has the same schema as one that is always there. */
const NO_OUTPUT = "done";
/** How long a stream is read, in ms. */
const STREAM_READ_TIME = 5_000;
/** The most tools that `find_tool` returns. */
const MAX_SEARCH_RESULTS = 10;
/** The longest tool name that all clients accept, in characters. */
const MAX_TOOL_NAME_LENGTH = 64;

const FIND_TOOL: Tool = {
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

const CALL_TOOL: Omit<Tool, "annotations"> = {
  name: "call_tool",
  title: "Call a tool",
  description: "Calls a tool that find_tool has returned.",
  inputSchema: {
    type: "object",
    properties: { name: { type: "string" }, arguments: { type: "object" } },
    required: ["name"],
  },
};

/** Lists and calls the tools for the services that are currently registered. */
export class MeshTools {
  readonly #options: MeshToolsOptions;

  constructor(options: MeshToolsOptions) {
    this.#options = options;
  }

  /** The number of exposed methods that are not offered as tools, because they may change something. */
  get omittedMethodCount(): number {
    return this.#options.allowChanges
      ? 0
      : this.#exposedMethods().filter(({ endpoint }) => !isReadOnly(endpoint)).length;
  }

  /** Returns all tools. If there are more than 40, returns only `find_tool` and `call_tool` instead. */
  async list(): Promise<readonly Tool[]> {
    const methods = await this.#toolMethods();
    if (methods.length <= MAX_LISTED_TOOLS) return methods.map(({ tool }) => tool);
    const readOnlyHint = methods.every(({ tool }) => tool.annotations.readOnlyHint);
    const annotations = {
      readOnlyHint,
      idempotentHint: false,
      destructiveHint: !readOnlyHint,
      openWorldHint: false,
    };
    return [FIND_TOOL, { ...CALL_TOOL, annotations }];
  }

  /**
   * Calls a tool.
   *
   * @param name The tool's name.
   * @param args The tool's arguments.
   * @param signal Cancels the call.
   */
  async call(name: string, args: Schema, signal: AbortSignal): Promise<ToolResult> {
    const methods = await this.#toolMethods();
    if (methods.length > MAX_LISTED_TOOLS) {
      if (name === FIND_TOOL.name) return searchTools(methods, String(args.query ?? ""));
      if (name === CALL_TOOL.name) {
        const { name: innerName, arguments: given = {}, ...misplaced } = args;
        if (!isObject(given) || Object.keys(misplaced).length > 0) {
          return errorResult("invalid_argument: pass all arguments of the tool in the object arguments");
        }
        return await this.#runTool(methods, { name: String(innerName), given, signal });
      }
    }
    return await this.#runTool(methods, { name, given: args, signal });
  }

  async #runTool(
    methods: readonly ToolMethod[],
    { name, given, signal }: { readonly name: string; readonly given: Schema; readonly signal: AbortSignal },
  ): Promise<ToolResult> {
    const method = methods.find(({ tool }) => tool.name === name);
    if (method === undefined) {
      return errorResult(
        `There is no tool ${name}${methods.length > MAX_LISTED_TOOLS ? ": look for it with find_tool" : ""}`,
      );
    }
    const { service, endpoint, inputOf } = method;
    let input: unknown;
    try {
      input = inputOf(given);
    } catch (error) {
      return errorResult(`invalid_argument: ${MuonError.from(error).detail}`);
    }
    const { mesh, clock, recheck, maxResult = DEFAULT_MAX_RESULT_LENGTH } = this.#options;
    const refusalController = new AbortController();
    const repeatedCheck = recheck &&
      repeatCheck(clock, () => recheck(method.called), (error) => refusalController.abort(error));
    try {
      const call = mesh.call(service, endpoint, input, { credentials: mesh.use(osCredentials) });
      const { items, ended } = await this.#readResults(
        call,
        AbortSignal.any([signal, refusalController.signal]),
        maxResult,
      );
      const text = items.join("\n");
      return {
        content: [{
          type: "text",
          text: text.length > maxResult
            ? `${
              text.slice(0, maxResult).toWellFormed()
            }\n(cut off after ${maxResult} of ${text.length} characters; the call has succeeded, but ask for less)`
            : ended
            ? text
            : `${text}\n(more values follow; only these were read)`,
        }],
        // A tool with an output schema must return the whole output, or an error.
        ...method.tool.outputSchema &&
          (text.length > maxResult
            ? { isError: true }
            : { structuredContent: text === NO_OUTPUT ? {} : JSON.parse(text) }),
      };
    } catch (thrown) {
      signal.throwIfAborted();
      const error = refusalController.signal.aborted
        ? MuonError.from(refusalController.signal.reason)
        : errorForOutside(thrown, service);
      const declaredError = declaredOf(error);
      const declaredErrorText = declaredError === undefined
        ? ""
        : `\n${jsonLine(declaredError).slice(0, maxResult).toWellFormed()}`;
      return errorResult(`${error.status}: ${error.detail}${declaredErrorText}`);
    } finally {
      repeatedCheck?.cancel();
    }
  }

  /** Reads the results of a call as texts: a single value, or the first values of a stream, which may be endless. */
  async #readResults(
    call: AsyncIterable<unknown> & { cancel(): void },
    signal: AbortSignal,
    maxResult: number,
  ): Promise<{ readonly items: readonly string[]; readonly ended: boolean }> {
    const resultTexts: string[] = [];
    let length = 0;
    let isStopped = false;
    const stop = () => {
      isStopped = true;
      call.cancel();
    };
    signal.addEventListener("abort", stop, { once: true });
    if (signal.aborted) stop();
    let timer: { cancel(): void } | undefined;
    try {
      for await (const item of call) {
        if (resultTexts.length === MAX_STREAM_ITEMS) return { items: resultTexts, ended: false };
        // Start the stream's time limit at the first value. Until then, the client's own timeout applies.
        timer ??= this.#options.clock.after(STREAM_READ_TIME, stop);
        const text = textOf(item);
        length += text.length;
        resultTexts.push(text);
        if (length > maxResult) return { items: resultTexts, ended: false };
      }
      return { items: resultTexts, ended: true };
    } catch (error) {
      if (
        (isStopped && resultTexts.length > 0 || resultTexts.length === MAX_STREAM_ITEMS) && !signal.aborted
      ) {
        return { items: resultTexts, ended: false };
      }
      throw error;
    } finally {
      timer?.cancel();
      signal.removeEventListener("abort", stop);
    }
  }

  #exposedMethods(): readonly { readonly record: ServiceRecord; readonly endpoint: EndpointRecord }[] {
    const { catalog, exposure } = this.#options;
    // If several versions of a service have a method, use the description from the latest.
    const latestMethodsByKey = new Map<
      string,
      { readonly record: ServiceRecord; readonly endpoint: EndpointRecord }
    >();
    for (const record of catalog.records) {
      for (const endpoint of record.endpoints) {
        // Leave out uploads, because a tool call has no body.
        if (uploadOf(endpoint.metadata) === undefined && exposure.allows(record, endpoint)) {
          latestMethodsByKey.set(`${record.name} ${endpoint.name}`, { record, endpoint });
        }
      }
    }
    return [...latestMethodsByKey.values()];
  }

  async #toolMethods(): Promise<readonly ToolMethod[]> {
    const { catalog, allowChanges } = this.#options;
    const methods = this.#exposedMethods().filter(({ endpoint }) => allowChanges || isReadOnly(endpoint));
    const takenNames = new Set(
      [FIND_TOOL.name, CALL_TOOL.name].filter(() => methods.length > MAX_LISTED_TOOLS),
    );
    const pendingToolMethods = methods.map(async ({ record, endpoint }) => {
      const description = await catalog.describe(record);
      return {
        record,
        endpoint,
        found: description?.endpoints.find(({ name }) => name === endpoint.name),
      };
    });
    return (await Promise.all(pendingToolMethods)).map(({ record, endpoint, found }) => {
      const member = endpoint.metadata.member ?? endpoint.name;
      const toolName = uniqueName(`${record.name}_${member}`.replaceAll(/[^\w-]/g, "_"), takenNames);
      return methodOf({ name: toolName, service: record.name, member, endpoint, found });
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
): ToolMethod {
  const { schema: inputSchema, inputOf } = toolArgumentsOf(endpoint, found);
  const outputSchema = toolOutputSchemaOf(found);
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
      ...outputSchema && { outputSchema },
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
  let name = wanted.slice(0, MAX_TOOL_NAME_LENGTH);
  for (let n = 2; taken.has(name); n++) name = `${wanted.slice(0, MAX_TOOL_NAME_LENGTH - 4)}_${n}`;
  taken.add(name);
  return name;
}

/** Returns the tools whose titles and descriptions contain the most words of the query. */
function searchTools(methods: readonly ToolMethod[], query: string): ToolResult {
  const words = query.toLowerCase().split(/[^\p{L}\p{N}]+/u).filter((word) => word !== "");
  const scoredTools = methods.map(({ tool }) => {
    const searchableText = `${tool.title} ${tool.description}`.toLowerCase();
    return { tool, score: words.filter((word) => searchableText.includes(word)).length };
  });
  const bestMatches = scoredTools.filter(({ score }) => score > 0).sort((a, b) => b.score - a.score).slice(
    0,
    MAX_SEARCH_RESULTS,
  );
  if (bestMatches.length > 0) {
    return { content: bestMatches.map(({ tool }) => ({ type: "text", text: JSON.stringify(tool) })) };
  }
  const services = [...new Set(methods.map(({ service }) => service))].join(", ");
  return errorResult(`No tool has one of these words. There are tools of ${services}`);
}

function textOf(value: unknown): string {
  if (value === undefined) return NO_OUTPUT;
  return typeof value === "string" ? value : jsonLine(value);
}

function errorResult(text: string): ToolResult {
  return { content: [{ type: "text", text }], isError: true };
}
