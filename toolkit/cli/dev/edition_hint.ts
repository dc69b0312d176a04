/**
 * Tells the user of `muon dev` that an edition would make a service safer.
 *
 * @module
 */

import { relative } from "node:path";
import type { Description } from "../../../runtime/server/debug.ts";
import type { CommandLine } from "../../process/command_line.ts";
import type { COMMON_FLAGS, Io } from "../command.ts";
import { adviceFor } from "../edition_advice.ts";
import { writeNote } from "../errors.ts";
import { eachNode } from "../nodes.ts";

/** How long a process that has just started has to describe its services, in ms. */
const PATIENCE = 30_000;

/** Writes at most one line, for the first service without an edition that a row concerns. */
export class EditionHint {
  readonly #io: Io;
  readonly #line: CommandLine<typeof COMMON_FLAGS>;
  readonly #files = new Set<string>();
  #isWritten = false;

  constructor(io: Io, line: CommandLine<typeof COMMON_FLAGS>) {
    this.#io = io;
    this.#line = line;
  }

  /** Looks at the services of a process in the background, if it is the first process of its file. */
  consider({ id, file }: { readonly id: string; readonly file: string }): void {
    if (this.#isWritten || this.#files.has(file)) return;
    this.#files.add(file);
    // The command goes on without the hint.
    this.#watch(id, file).catch(() => {});
  }

  /** A process counts as ready with its first record, so its other services may register later. */
  async #watch(id: string, file: string): Promise<void> {
    const { signal } = this.#io;
    for await (const event of (await this.#line.registry()).watch({ signal })) {
      if (event.type === "delete") continue;
      const records = (event.type === "sync" ? event.services : [event.service])
        .map((record) => ({ ...record, nodes: record.nodes.filter((node) => node.id.endsWith(id)) }));
      const answers = await eachNode<Description>(this.#line, records, {
        endpoint: "Debug.Describe",
        signal,
        patience: PATIENCE,
      });
      if (this.#isWritten) return;
      if (!answers.some(({ value }) => value !== undefined && adviceFor(value).length > 0)) continue;
      this.#isWritten = true;
      return writeNote(
        this.#io,
        `A service has no edition. See what it would change: muon check ${relative("", file)}`,
      );
    }
  }
}
