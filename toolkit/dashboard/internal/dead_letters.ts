/**
 * Lists dead letters for the pages, and delivers them again.
 *
 * @module
 */

import { MuonError } from "../../../mod.ts";
import { recordsOf } from "../../../os/shared/registered_nodes.ts";
import type { CountedLetters, LetterList } from "../../../runtime/base/model/event.ts";
import { readDeadLetters, redriveDeadLetters, type UnreadSources } from "../../inspect/dead_letters.ts";
import type { CommandLine } from "../../process/command_line.ts";
import type { LetterCount, LetterPage } from "./model.ts";

const LETTERS_PER_PAGE = 50;

/** Counts the dead letters of all topics. */
export function letterCountOf({ topics, unread, unreadBrokers }: LetterList & UnreadSources): LetterCount {
  return {
    count: topics.reduce((sum, { count }) => sum + count, 0),
    isPartial: unread.length + unreadBrokers.length > 0,
  };
}

/** Reads a page of the dead letters, without the latest `skip`. */
export async function readLetterPage(
  line: CommandLine,
  skip: number,
  signal: AbortSignal,
): Promise<LetterPage> {
  const records = await recordsOf(await line.registry());
  const list = await readDeadLetters(line, { records, signal, most: skip + LETTERS_PER_PAGE });
  return {
    ...letterCountOf(list),
    newest: list.latest.at(-1)?.time ?? 0,
    skip,
    letters: list.latest.toReversed().slice(skip),
  };
}

/**
 * Reads the whole event of a dead letter, of which a page has only the beginning.
 *
 * @throws {MuonError} If the dead letter is gone, or the process that holds it does not respond.
 */
export async function readLetterEvent(line: CommandLine, id: string, signal: AbortSignal): Promise<string> {
  const records = await recordsOf(await line.registry());
  const { latest: [letter], unread, unreadBrokers } = await readDeadLetters(line, {
    id,
    records,
    signal,
    most: 1,
    whole: true,
  });
  if (letter !== undefined) return letter.event;
  throw (unread[0] ?? unreadBrokers[0])?.error ?? new MuonError("not_found", `There is no dead letter ${id}`);
}

/**
 * Delivers the dead letter with an id again, or `all`, and returns how many were delivered.
 *
 * @param selection `counted` limits `all` to the dead letters that the page's question has counted.
 * @throws {MuonError} If any of them was not delivered.
 */
export async function redeliver(
  line: CommandLine,
  selection: { readonly id: string; readonly counted?: CountedLetters | undefined },
  signal: AbortSignal,
): Promise<number> {
  const { id } = selection;
  const records = await recordsOf(await line.registry());
  const {
    again,
    letters: [skipped] = [],
    notRemoved: [unremovedLetter] = [],
    unread,
    unreadBrokers,
    otherQueues,
  } = await redriveDeadLetters(line, { ...selection, records, signal });
  const firstUnreadSource = unread[0] ?? unreadBrokers[0];
  if (firstUnreadSource !== undefined && (again === 0 || id === "all")) throw firstUnreadSource.error;
  if (unremovedLetter !== undefined) throw new MuonError("failed_precondition", unremovedLetter.reason);
  const leftOutError = (what: string) =>
    new MuonError("failed_precondition", `Delivering ${again} again, but not ${what}`);
  if (skipped !== undefined) throw leftOutError(`${skipped.id}: ${skipped.reason}`);
  if (otherQueues.size > 0) {
    throw leftOutError(`those of queues that no running service has: ${[...otherQueues].join(", ")}`);
  }
  if (again === 0 && id !== "all") throw new MuonError("not_found", `There is no dead letter ${id}`);
  return again;
}
