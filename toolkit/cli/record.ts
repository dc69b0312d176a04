/**
 * Parses the service record that `muon register` and `muon deregister` take.
 *
 * @module
 */

import { checkServiceName } from "../../runtime/base/model/definition.ts";
import { parseRecord } from "../../runtime/base/model/record/record.ts";
import type { ServiceRecord } from "../../plugin.ts";
import { type Io, wrongUse } from "./command.ts";
import { readInput } from "./input.ts";

/** An example record, for error messages and help. */
export const EXAMPLE_RECORD = `'{"name":"foo","nodes":[{"id":"foo-1","address":"10.0.0.5:90"}]}'`;

/**
 * Reads a record in Go Micro's format from the command line, a file or stdin.
 *
 * @throws {CommandError} If the record is invalid. The error names the wrong field.
 */
export async function readRecord(
  io: Io,
  { words: positionalArgs, command: commandName }: {
    readonly words: readonly string[];
    readonly command: string;
  },
): Promise<ServiceRecord> {
  const advice = `muon ${commandName} service ${EXAMPLE_RECORD}`;
  const rawRecord = await readInput(
    positionalArgs[0] === "service" ? positionalArgs.slice(1) : positionalArgs,
    { io },
  );
  if (rawRecord === undefined) {
    throw wrongUse(`Which service? Write its record after ${commandName}`, advice);
  }
  try {
    return checkedRecord(rawRecord);
  } catch (cause) {
    throw wrongUse((cause as Error).message, advice);
  }
}

/**
 * Checks and normalizes a record that is to be registered. As in Go, field names may be capitalized: `Name`, `Nodes`.
 *
 * @throws {TypeError} If the record is invalid. The error names the wrong field.
 */
export function checkedRecord(rawRecord: unknown): ServiceRecord {
  const record = parseRecord(withLowerCaseFields(rawRecord));
  checkServiceName(record.name);
  if (record.nodes.length === 0) throw new TypeError("Registry record's nodes must not be empty");
  return { ...record, version: record.version === "" ? "latest" : record.version };
}

function withLowerCaseFields(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withLowerCaseFields);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, fieldValue]) => {
      const lowerCaseName = name.toLowerCase();
      return [lowerCaseName, lowerCaseName === "metadata" ? fieldValue : withLowerCaseFields(fieldValue)];
    }),
  );
}
