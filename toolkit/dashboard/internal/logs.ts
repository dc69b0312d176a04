/**
 * Stores the latest log lines of each service, and searches them for the pages.
 *
 * @module
 */

import { RingBuffer } from "../../../runtime/base/util/ring.ts";
import type { Line, LogPage } from "./model.ts";

/** The most lines that are stored of one service. Each has its own limit, so that a noisy one displaces no other. */
const MAX_LINES_PER_SERVICE = 1_000;
/** The most services whose lines are stored, because a node may name any service in a line. */
const MAX_SERVICES = 200;
const LINES_PER_PAGE = 200;
const LEVELS = ["debug", "info", "warn", "error"];

/** Selects log lines. A line must match all fields. */
export interface LogQuery {
  /** Words that the line contains, in any case. They may also be in its service, its node or its trace id. */
  readonly words?: string;
  /** The least level. */
  readonly level?: string;
  readonly service?: string;
  /** The cursor {@link LogPage.next} of the previous page. */
  readonly before?: string;
}

/** Stores the latest log lines of each service. */
export class LogStore {
  readonly #linesByService = new Map<string, RingBuffer<Line>>();
  #addedCount = 0;

  /** Stores a line. */
  add(line: Omit<Line, "id">): void {
    const lines = this.#linesByService.get(line.service) ?? new RingBuffer<Line>(MAX_LINES_PER_SERVICE);
    lines.add({ ...line, id: `${line.time}-${String(this.#addedCount++).padStart(12, "0")}` });
    // Insert the service again, so that the first one is always the one that has been silent for the longest time.
    this.#linesByService.delete(line.service);
    this.#linesByService.set(line.service, lines);
    if (this.#linesByService.size > MAX_SERVICES) {
      this.#linesByService.delete(this.#linesByService.keys().next().value!);
    }
  }

  /** Returns a page of the lines that match. */
  find({ before, ...query }: LogQuery): LogPage {
    const matchingLines = this.#linesMatching(query);
    const olderLines = matchingLines.filter(({ id }) => before === undefined || id < before)
      .sort((a, b) => a.id < b.id ? 1 : -1);
    const lines = olderLines.slice(0, LINES_PER_PAGE);
    return {
      lines,
      count: matchingLines.length,
      ...olderLines.length > lines.length && { next: lines.at(-1)!.id },
    };
  }

  /** Returns a new store with the lines that match, and with those of `otherLines` that this store lacks. */
  matching(query: LogQuery, otherLines: readonly Omit<Line, "id">[]): LogStore {
    const keyOf = ({ time, service, message, fields }: Omit<Line, "id">) =>
      [time, service, message, fields].join("\n");
    const storedLines = this.#linesMatching(query);
    const copiesByKey = Map.groupBy(otherLines, keyOf);
    const store = new LogStore();
    for (const line of otherLines) store.add(line);
    // Count the copies, because a handler may write the same line twice in one millisecond.
    for (const line of storedLines) if (copiesByKey.get(keyOf(line))?.pop() === undefined) store.add(line);
    return store;
  }

  #linesMatching({ words = "", level = "debug", service }: LogQuery): readonly Line[] {
    const wantedWords = words.toLowerCase().split(/\s+/).filter(Boolean);
    const hasWords = (line: Line): boolean => {
      const text = [line.message, line.fields, line.service, line.node, line.trace].join(" ").toLowerCase();
      return wantedWords.every((word) => text.includes(word));
    };
    return [...this.#linesByService]
      .flatMap(([name, lines]) => name === (service ?? name) ? lines.since(0) : [])
      .filter((line) =>
        LEVELS.indexOf(line.level) >= LEVELS.indexOf(level) && (wantedWords.length === 0 || hasWords(line))
      );
  }
}
