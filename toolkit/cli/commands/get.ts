/** `muon get` */
import { IGNORED_FACT } from "../../../os/config/live.ts";
import type { EndpointRecord } from "../../../plugin.ts";
import { readResourceUsage, type Usage } from "../../inspect/resources.ts";
import { isUnlisted, unlistedReasonOf } from "../../../web/gateway/unlisted_methods.ts";
import { defineCommand, type Io, wrongUse } from "../command.ts";
import { type DescribedRecord, describeRecord, withAllMethods } from "../nodes.ts";
import {
  findMethod,
  findService,
  labelsOf,
  methodNameOf,
  methodsOf,
  noSuchMethodError,
  shortNodeIdsOf,
  withoutLeadingWord,
} from "../services.ts";
import { printJson } from "../view/json.ts";
import { OS_SIGNATURES } from "../view/os_signatures.ts";
import { sanitize, type Style, styleOf, truncateToWidth, widthOf } from "../view/style.ts";
import { formatTable } from "../view/table.ts";
import { typeText, valueRecordTypeText } from "../view/type.ts";

/** Maximum width of a paragraph in columns. It also applies if the output is not a terminal. */
const PARAGRAPH_WIDTH = 100;

export default defineCommand({
  summary: "Shows the nodes of a service, its methods, its subscriptions, and what it uses",
  usage: "SERVICE [METHOD]",
  words: ["service", "method"],
  examples: ["get shop.orders", "get shop.orders place", "get shop.orders --json"],
  needs: "mesh",
  async run(io, commandLine) {
    const [serviceName, methodName, unexpectedArgument] = withoutLeadingWord(commandLine.words, "service");
    if (serviceName === undefined) throw wrongUse("Which service? Write its name after get", "muon list");
    if (unexpectedArgument !== undefined) {
      throw wrongUse(`get takes a service and a method, but also got ${unexpectedArgument}`, "muon help get");
    }
    const registeredRecords = await findService(await commandLine.registry(), serviceName, io.signal);
    const records = methodName === undefined
      ? registeredRecords
      : await withAllMethods(commandLine, registeredRecords, io.signal);
    const endpoint = methodName === undefined ? undefined : findMethod(records, methodName);
    if (methodName !== undefined && endpoint === undefined) throw noSuchMethodError(records, methodName);
    const describedRecords = await Promise.all(records.map(async (record) => {
      const [describedRecord, resourceUsage] = await Promise.all([
        describeRecord(commandLine, record, io.signal),
        endpoint === undefined ? readResourceUsage(commandLine, record, io.signal) : undefined,
      ]);
      return { ...describedRecord, uses: resourceUsage };
    }));
    if (io.json) printJson(io, describedRecords);
    else if (endpoint !== undefined) showMethod(io, describedRecords, endpoint);
    else {
      for (const [index, describedRecord] of describedRecords.entries()) {
        showService(io, describedRecord, index > 0);
        showResourceUsage(io, describedRecord, describedRecord.uses!);
      }
    }
    return 0;
  },
});

function showService(io: Io, record: DescribedRecord, needsSeparator: boolean): void {
  const style = styleOf(io);
  const { name, version, metadata, nodes } = record;
  const ownerText = metadata.owner === undefined ? "" : style.dim(`  owner ${sanitize(metadata.owner)}`);
  io.out(`${needsSeparator ? "\n" : ""}${style.bold(sanitize(name))} ${sanitize(version)}${ownerText}\n\n`);
  const shortIdByNode = shortNodeIdsOf([record]);
  const tableRows = nodes.map((node) => [
    shortIdByNode.get(node)!,
    node.address,
    node.metadata.muon ?? node.metadata.protocol ?? "",
    labelsOf(record, node).map(([key, value]) => `${key}=${value}`).join(" "),
  ]);
  const columns = [
    "NODE",
    "ADDRESS",
    "SPEAKS",
    { title: "LABELS", flexible: true },
  ];
  io.out(`${formatTable(columns, tableRows, { io, indent: "  " })}\n`);
  if (isUnlisted(record) && record.describe === null) {
    io.out(`  ${style.dim(sanitize(unlistedReasonOf(record)))}\n`);
  }
  for (const endpoint of methodsOf([record])) {
    const { signature, description, notes: idempotentNote } = methodTextPartsOf(record, endpoint, style);
    // Truncate a long signature instead of wrapping it, because `muon get SERVICE METHOD` shows it in full.
    const signatureLine = `  ${methodNameOf(endpoint)}${
      truncateToWidth(sanitize(signature), io.width - methodNameOf(endpoint).length - 2)
    }`;
    io.out(
      `${
        signatureLine.replace(methodNameOf(endpoint), style.green(sanitize(methodNameOf(endpoint))))
      }${idempotentNote}\n`,
    );
    if (description !== undefined) io.out(`      ${style.dim(sanitize(description))}\n`);
  }
  for (const subscription of subscriptionTextsOf(record)) {
    io.out(
      `  ${style.yellow("on")} ${sanitize(subscription.topic)}${subscription.queue}${
        sanitize(subscription.event)
      }\n`,
    );
  }
}

function showResourceUsage(
  io: Io,
  record: DescribedRecord,
  { node: reportingNodeId, resources: resourceReports, error: errorMessage }: Usage,
): void {
  const { dim } = styleOf(io);
  if (errorMessage !== undefined && record.describe?.uses !== undefined) {
    io.out(`\n  uses ${sanitize(String(record.describe.uses))}\n  ${dim(sanitize(errorMessage))}\n`);
  }
  if (resourceReports.length === 0) return;
  const tableRows = resourceReports.flatMap(({ name, problem: notReadyReason, facts: resourceFacts }) => {
    const stateRows = notReadyReason !== undefined
      ? [["state", "not ready", notReadyReason]]
      : resourceFacts.length === 0
      ? [["state", "ready", ""]]
      : [];
    return [
      ...stateRows,
      ...resourceFacts.map((
        { name, value, note = "" },
      ) => [name, name === IGNORED_FACT ? "see below" : value, note]),
    ]
      .map((row, index) => [index === 0 ? name : "", ...row]);
  });
  const columns = [
    "USES",
    "NAME",
    { title: "VALUE", flexible: true },
    { title: "NOTE", flexible: true },
  ];
  io.out(`\n${formatTable(columns, tableRows, { io, indent: "  " })}`);
  if (record.nodes.length > 1) io.out(`  ${dim(`as reported by ${sanitize(reportingNodeId!)}`)}\n`);
  // Print the reason for an ignored change below the table. It is long, so the table would truncate it, or every row
  // would become wider.
  for (const { name, value } of resourceReports.flatMap(({ facts: resourceFacts }) => resourceFacts)) {
    if (name === IGNORED_FACT) io.out(`\n${wrapParagraph(`Ignored change: ${sanitize(value)}`, io)}`);
  }
}

/** Indents a text, and breaks it into lines at its spaces. */
function wrapParagraph(text: string, { width }: Io): string {
  const lines: string[] = [];
  for (const word of text.split(" ")) {
    const fitsOnLine = lines.length > 0 &&
      widthOf(`${lines.at(-1)} ${word}`) <= Math.min(width, PARAGRAPH_WIDTH);
    lines.push(fitsOnLine ? `${lines.pop()} ${word}` : `  ${word}`);
  }
  return `${lines.join("\n")}\n`;
}

function methodTextPartsOf(record: DescribedRecord, endpoint: EndpointRecord, { dim }: Style) {
  const description = record.describe?.endpoints.find(({ name }) => name === endpoint.name);
  const hasNoInput = description === undefined ? endpoint.request === null : description.input === null;
  const methodKind = description?.kind ?? endpoint.metadata.kind;
  const [inputType, outputType] = OS_SIGNATURES.get(`${record.name} ${methodNameOf(endpoint)}`) ?? [
    hasNoInput
      ? ""
      : description === undefined
      ? valueRecordTypeText(endpoint.request)
      : typeText(description.input),
    description === undefined ? valueRecordTypeText(endpoint.response) : typeText(description.output),
  ];
  const takesStream = methodKind === "client" || methodKind === "bidi";
  const returnsStream = methodKind === "server" || methodKind === "bidi" ||
    methodKind === undefined && endpoint.metadata.stream === "true";
  const signature = `(${takesStream ? "stream of " : ""}${inputType}) → ${
    returnsStream ? "stream of " : ""
  }${outputType}`;
  const idempotentNote = endpoint.metadata.idempotent === "true" ? dim("  idempotent") : "";
  const errorTexts = Object.entries(description?.errors ?? {}).map(([type, { status, data, message }]) =>
    `${type} (${status})${data ? ` ${typeText(data)}` : ""}${message === undefined ? "" : `  ${message}`}`
  );
  return {
    signature,
    input: inputType,
    output: outputType,
    errors: errorTexts,
    takesStream,
    givesStream: returnsStream,
    description: description?.description,
    notes: idempotentNote,
  };
}

function subscriptionTextsOf({ describe: serviceDescription, endpoints }: DescribedRecord) {
  if (serviceDescription !== null) {
    return serviceDescription.subscriptions.map(({ topic, queue, event: eventSchema }) => ({
      topic,
      queue: queue === undefined ? "" : `  queue ${queue}`,
      event: `  ${typeText(eventSchema)}`,
    }));
  }
  return endpoints
    .filter(({ metadata }) => metadata.subscriber === "true")
    .map(({ metadata }) => ({ topic: metadata.topic ?? "", queue: "", event: "" }));
}

function showMethod(io: Io, records: readonly DescribedRecord[], endpoint: EndpointRecord): void {
  const style = styleOf(io);
  const recordsWithMethod = records.filter(({ endpoints }) =>
    endpoints.some(({ name }) => name === endpoint.name)
  );
  const printedSignatureKeys = new Set<string>();
  const signatureKeyOf = (record: DescribedRecord) => {
    const { signature, errors } = methodTextPartsOf(record, endpoint, style);
    return [signature, ...errors].join("\n");
  };
  for (const record of recordsWithMethod) {
    const methodTextParts = methodTextPartsOf(record, endpoint, style);
    const signatureKey = signatureKeyOf(record);
    if (printedSignatureKeys.has(signatureKey)) continue;
    const recordsWithSameMethod = recordsWithMethod.filter((describedRecord) =>
      signatureKeyOf(describedRecord) === signatureKey
    );
    const title = `${style.bold(sanitize(record.name))} ${style.green(sanitize(methodNameOf(endpoint)))}`;
    io.out(
      `${printedSignatureKeys.size > 0 ? "\n" : ""}${title}  ${
        recordsWithSameMethod.map(({ version }) => sanitize(version)).join(", ")
      }${methodTextParts.notes}\n`,
    );
    printedSignatureKeys.add(signatureKey);
    if (methodTextParts.description !== undefined) io.out(`    ${sanitize(methodTextParts.description)}\n`);
    io.out(
      `\n  ${style.dim(methodTextParts.takesStream ? "takes a stream of" : "takes")}  ${
        sanitize(methodTextParts.input) || "nothing"
      }\n`,
    );
    io.out(
      `  ${style.dim(methodTextParts.givesStream ? "gives a stream of" : "gives")}  ${
        sanitize(methodTextParts.output)
      }\n`,
    );
    for (const errorText of methodTextParts.errors) {
      io.out(`  ${style.dim("fails")}  ${sanitize(errorText)}\n`);
    }
  }
  const exampleArgumentsText = endpoint.request?.values?.map(({ name }) => ` ${name}=…`).join("") ?? "";
  io.out(
    `\n${style.dim("Try")}  muon call ${sanitize(records[0]!.name)} ${sanitize(methodNameOf(endpoint))}${
      sanitize(exampleArgumentsText)
    }\n`,
  );
}
