/**
 * Prints a hint in `muon dev` if setting an edition would make a service safer.
 *
 * @module
 */

import { relative } from "node:path";
import type { Description } from "../../../runtime/server/debug.ts";
import type { CommandLine } from "../../process/command_line.ts";
import type { COMMON_FLAGS, Io } from "../command.ts";
import { editionAdviceFor } from "../edition_advice.ts";
import { writeNote } from "../errors.ts";
import { callEachNode } from "../nodes.ts";

/** Timeout for a newly started process to describe its services, in ms. */
const DESCRIBE_TIMEOUT = 30_000;

/** Prints the hint at most once: for the first service that has no edition, and that the edition would change. */
export class EditionHint {
  readonly #io: Io;
  readonly #commandLine: CommandLine<typeof COMMON_FLAGS>;
  readonly #checkedFiles = new Set<string>();
  #isHintPrinted = false;

  constructor(io: Io, commandLine: CommandLine<typeof COMMON_FLAGS>) {
    this.#io = io;
    this.#commandLine = commandLine;
  }

  /** Checks the services of a process in the background. Only the first process of each file is checked. */
  checkProcess({ id: nodeIdSuffix, file }: { readonly id: string; readonly file: string }): void {
    if (this.#isHintPrinted || this.#checkedFiles.has(file)) return;
    this.#checkedFiles.add(file);
    // Ignore errors, because the command works without the hint.
    this.#watchServices(nodeIdSuffix, file).catch(() => {});
  }

  /**
   * Watches the registry, and checks each service of a process. A single lookup is not enough: a process counts as
   * ready with its first record, and its other services may register later.
   */
  async #watchServices(nodeIdSuffix: string, file: string): Promise<void> {
    const { signal } = this.#io;
    for await (const event of (await this.#commandLine.registry()).watch({ signal })) {
      if (event.type === "delete") continue;
      const records = (event.type === "sync" ? event.services : [event.service])
        .map((record) => ({
          ...record,
          nodes: record.nodes.filter((node) => node.id.endsWith(nodeIdSuffix)),
        }));
      const responses = await callEachNode<Description>(this.#commandLine, records, {
        endpoint: "Debug.Describe",
        signal,
        patience: DESCRIBE_TIMEOUT,
      });
      if (this.#isHintPrinted) return;
      if (!responses.some(({ value }) => value !== undefined && editionAdviceFor(value).length > 0)) continue;
      this.#isHintPrinted = true;
      return writeNote(
        this.#io,
        `A service has no edition. See what it would change: muon check ${relative("", file)}`,
      );
    }
  }
}
