/** `muon call`, which also has the aliases `query` and `stream`. */
import { countText } from "../view/count.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { formatDecision } from "../../../runtime/selector/registry_selector.ts";
import { redact } from "../../../runtime/base/log/redact.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import type { Mesh } from "../../../mod.ts";
import { isOsService, WARNING_HEADER } from "../../../os/auth/auth.ts";
import { osCredentials } from "../../../os/auth/credentials.ts";
import type { Decision, EndpointDescription, ValueRecord, Weight } from "../../../plugin.ts";
import { describeAt } from "../../inspect/describe_record.ts";
import { nodesKnowingFields } from "../../inspect/knowing_nodes.ts";
import { fromTypedJson } from "../../inspect/typed_input.ts";
import { checked, defineCommand, type Io, wrongUse } from "../command.ts";
import { readInput, readStreamInputItems } from "../input.ts";
import { describeRecord, pinToNodeOptions, withAllMethods } from "../nodes.ts";
import { findMethod, findNode, findService } from "../services.ts";
import { checkFields } from "../../inspect/unknown_fields.ts";
import { jsonLine, jsonText } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";

export default defineCommand({
  summary: "Calls a method and prints what it returns; a stream is printed as it comes",
  usage: "SERVICE METHOD [INPUT]",
  words: ["service", "method", "any"],
  examples: [
    "call shop.orders place user=u1 sku=sku-1 quantity=2",
    `call shop.orders place '{"user":"u1","sku":"sku-1","quantity":2}'`,
    "call shop.orders track id=o1 --first 3",
    "call shop.orders place @order.json --why",
  ],
  details:
    "INPUT is name=text, or name:=JSON; one JSON value; @FILE; or - for stdin. A text becomes a number, true or false\n" +
    "where the method wants one. A method that takes a stream reads it from stdin, one JSON value a line.\n" +
    "With --node ws://HOST:PORT or wss://HOST:PORT, muon calls that port without the registry, as for a forwarded port.",
  flags: {
    why: { type: "boolean", help: "Say which nodes there were, and why one was picked" },
    node: { type: "string", help: "Only this node: the beginning of its id, or its address" },
    metadata: { type: "pairs", help: "Send key=value as metadata; may be repeated" },
    first: { type: "number", help: "End a stream after so many values" },
  },
  needs: "mesh",
  async run(io, commandLine) {
    const [serviceName, methodName, ...inputArgs] = commandLine.words;
    if (serviceName === undefined) {
      throw wrongUse("Which service? Write it and a method after call", "muon list");
    }
    if (methodName === undefined) {
      throw wrongUse(`Which method of ${serviceName}? Write it after the service`, `muon get ${serviceName}`);
    }
    const {
      why: explainsRouting,
      node: nodeIdOrAddress,
      metadata,
      first: maxValueCount = Infinity,
      timeout,
    } = commandLine.flags;
    if (!(maxValueCount >= 1)) {
      throw wrongUse(`--first must be at least 1: current value is ${maxValueCount}`, "muon help call");
    }
    const mesh = await commandLine.mesh();
    // Accept a direct address only from a local user: a remote user must not choose where this process connects to.
    const directNodeAddress = io.guest === undefined && /^wss?:\/\//.test(nodeIdOrAddress ?? "")
      ? nodeIdOrAddress
      : undefined;
    const recordAtAddress = directNodeAddress === undefined ? undefined : await checked(
      () =>
        describeAt(mesh, serviceName, { address: directNodeAddress, timeout, metadata, signal: io.signal }),
      "muon help call",
    );
    const records = recordAtAddress === undefined
      ? await withAllMethods(commandLine, await findService(mesh.registry, serviceName, io.signal), io.signal)
      : [recordAtAddress];
    const endpoint = io.guest?.method(records, methodName) ?? findMethod(records, methodName);
    const { kind: methodKind, stream: streamMetadataValue } = endpoint?.metadata ?? {};
    const chosenNode = nodeIdOrAddress === undefined || directNodeAddress !== undefined
      ? undefined
      : findNode(records, nodeIdOrAddress);
    const describedRecord = records.findLast(({ nodes }) => !chosenNode || nodes.includes(chosenNode))!;
    const { request = null } = describedRecord.endpoints.find(({ name }) => name === endpoint?.name) ??
      endpoint ?? {};
    const inputOptions = { io, type: request };
    let descriptionPromise: Promise<EndpointDescription | undefined> | undefined;
    const describeEndpoint = () =>
      descriptionPromise ??= Promise.resolve(
        recordAtAddress ?? describeRecord(commandLine, describedRecord, io.signal),
      ).then((
        { describe: serviceDescription },
      ) => serviceDescription?.endpoints.find(({ name }) => name === endpoint!.name));
    // Fetch the input schema if the registry record has fields without a type. These may be dates or bytes, which JSON
    // cannot express, so the input must be converted.
    const inputSchema = endpoint?.metadata.schema !== undefined &&
        (request === null ? inputArgs.length > 0 : hasUntypedField(request))
      ? typedSchemaOf(await describeEndpoint())
      : undefined;
    const toNativeTypes = (value: unknown) => inputSchema ? fromTypedJson(value, inputSchema) : value;
    const fieldNames = request?.values?.map(({ name }) => name);
    const prepare = async (value: unknown): Promise<unknown> => {
      // The record lists only the outer fields. Ask for the schema unless that list settles the matter.
      const schema = endpoint !== undefined && !hasOnlyFlatFields(value, fieldNames ?? [])
        ? typedSchemaOf(await describeEndpoint())
        : undefined;
      try {
        checkFields(value, schema);
      } catch (error) {
        throw wrongUse(MuonError.from(error).detail, `muon get ${serviceName}`);
      }
      return toNativeTypes(value);
    };
    const takesStream = methodKind === "client" || methodKind === "bidi";
    let input = takesStream
      ? mapAsync(readStreamInputItems(inputArgs, inputOptions), prepare)
      : await prepare(await readInput(inputArgs, inputOptions));
    if (fieldNames !== undefined && input === undefined) {
      const endpointDescription = await describeEndpoint();
      // As in Go Micro, no input means {}: defaults apply, and the error names the missing fields.
      if (
        endpointDescription === undefined ||
        endpointDescription.input?.type === "object" && !endpointDescription.inputOptional
      ) input = {};
    }
    // Send `{}` instead of no input to a program behind a sidecar: it expects JSON, and an empty body is not valid
    // JSON.
    if (input === undefined && records.at(-1)!.nodes[0]?.metadata.sidecar !== undefined) input = {};
    const sentMetadata = { ...metadata, ...io.guest?.metadata };
    // Read the routes only if several versions are running. Routes only choose among versions, so most calls need no
    // store.
    const routeWeights = records.length > 1 && nodeIdOrAddress === undefined
      ? await routeWeightsOf(io, { mesh, service: serviceName, sent: sentMetadata })
      : [];
    // An older version would drop a field that it does not know.
    const { filters = [] } = records.length > 1 && nodeIdOrAddress === undefined && endpoint && !takesStream
      ? await nodesKnowingFields(commandLine, records, {
        endpoint: endpoint.name,
        inputs: [input],
        signal: io.signal,
      })
      : {};
    let routingDecision: Decision | undefined;
    const { clock } = commandLine.system;
    const startedAt = clock.now();
    const startCall = () =>
      mesh.call(serviceName, endpoint?.name ?? methodName, input, {
        ...(directNodeAddress !== undefined
          ? { address: directNodeAddress, retries: 0 }
          : chosenNode === undefined
          ? { filters }
          : pinToNodeOptions(chosenNode)),
        ...(timeout === undefined ? {} : { timeout }),
        metadata: sentMetadata,
        ...(routeWeights.length === 0 ? {} : { weights: routeWeights }),
        ...(explainsRouting
          ? { explain: (nodeDecision: Decision) => void (routingDecision = nodeDecision) }
          : {}),
        credentials: mesh.use(osCredentials),
        signal: io.signal,
      });
    // Wrap the call in an object, so that `await` does not wait for the call itself.
    const { call } = await checked(() => ({ call: startCall() }), "muon help call");
    const isStream = streamMetadataValue === "true" && methodKind !== "client";
    const formatValue = (value: unknown) =>
      io.json || !io.terminal || isStream ? jsonLine(value) : jsonText(value, io.width);
    let printedValueCount = 0;
    try {
      // This loop also handles a unary call, which iterates as a stream with one value.
      for await (const value of call) {
        io.out(`${formatValue(value)}\n`);
        if (++printedValueCount >= maxValueCount) break;
      }
    } finally {
      if (explainsRouting && routingDecision !== undefined) {
        const timingText = `${(clock.now() - startedAt).toFixed(1)} ms, ${
          countText(printedValueCount, "answer")
        }`;
        io.err(
          io.json
            ? `${jsonLine(routingDecision)}\n`
            : `${styleOf(io).dim(timingText)}\n${formatDecision(routingDecision)}\n`,
        );
      }
    }
    // Read the warning header only from muon's own services, because only they set it.
    const warning = isOsService(serviceName) ? (await call.header).get(WARNING_HEADER) : undefined;
    if (warning !== undefined) printWarning(io, warning);
    return 0;
  },
});

/**
 * Returns the weights that direct a call according to the stored routes. If the routes cannot be read, it warns and
 * returns no weights.
 */
async function routeWeightsOf(io: Io, { mesh, service: serviceName, sent: sentMetadata }: {
  readonly mesh: Mesh;
  readonly service: string;
  readonly sent: Readonly<Record<string, string>>;
}): Promise<readonly Weight[]> {
  const { routeOfCall } = await import("../../../os/router/for_tools.ts");
  try {
    return await untilAborted(mesh.use(routeOfCall)(serviceName, sentMetadata), io.signal);
  } catch (error) {
    io.signal.throwIfAborted();
    // Hide the error's text from a remote user, because it may reveal the store's location.
    const reasonText = io.guest === undefined ? `: ${redact(MuonError.from(error).detail)}` : "";
    printWarning(io, `The routes cannot be read, so any version may get the call${reasonText}`);
    return [];
  }
}

function hasUntypedField(valueRecord: ValueRecord): boolean {
  return valueRecord.values?.some(hasUntypedField) ??
    !/(?:string|int64|float64|bool)$/.test(valueRecord.type);
}

function typedSchemaOf(
  description: EndpointDescription | undefined,
): EndpointDescription["input"] | undefined {
  return description?.inputAsJson ?? description?.input;
}

async function* mapAsync(
  items: AsyncIterable<unknown>,
  convert: (item: unknown) => unknown,
): AsyncGenerator<unknown> {
  for await (const item of items) yield convert(item);
}

/** Whether a value has no fields but the given ones, and none of these holds further fields. */
function hasOnlyFlatFields(value: unknown, fieldNames: readonly string[]): boolean {
  const isFlat = (inner: unknown): boolean => typeof inner !== "object" || inner === null;
  return isFlat(value) ||
    Object.entries(value as object).every(([key, inner]) => fieldNames.includes(key) && isFlat(inner));
}

function printWarning(io: Io, warningText: string): void {
  io.err(
    `${
      io.json ? jsonLine({ note: warningText }) : `${styleOf(io).yellow("warning")}  ${sanitize(warningText)}`
    }\n`,
  );
}
