/**
 * Tells the user of `muon dev` that an edition would make services safer.
 *
 * @module
 */

import { relative } from "node:path";
import type { CommandLine, Description } from "../../process/command_line.ts";
import type { COMMON_FLAGS, Io } from "../command.ts";
import { adviceFor } from "../edition_advice.ts";
import { writeNote } from "../errors.ts";
import { eachNode } from "../nodes.ts";
import { allServices } from "../services.ts";

/**
 * Writes one line if a row of the edition concerns a service that has no edition.
 *
 * @param files The file of each process, by the id of the process.
 */
export async function hintAtEdition(
  io: Io,
  line: CommandLine<typeof COMMON_FLAGS>,
  files: ReadonlyMap<string, string>,
): Promise<void> {
  const fileOf = (node: string): string | undefined => files.entries().find(([id]) => node.endsWith(id))?.[1];
  const records = (await allServices(await line.registry(), io.signal)).flatMap(({ records }) => records)
    .map((record) => ({ ...record, nodes: record.nodes.filter(({ id }) => fileOf(id) !== undefined) }));
  const answers = await eachNode<Description>(line, records, {
    endpoint: "Debug.Describe",
    signal: io.signal,
  });
  const [first, ...others] = answers.filter(({ value }) =>
    value !== undefined && adviceFor(value).length > 0
  );
  if (first === undefined) return;
  const who = others.length === 0
    ? `${first.record.name} has`
    : `${first.record.name} and ${others.length} more have`;
  writeNote(
    io,
    `${who} no edition. See what it would change: muon check ${relative("", fileOf(first.node.id)!)}`,
  );
}
