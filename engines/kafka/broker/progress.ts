/**
 * What a queue has done after its committed offset. It is kept in the metadata of the commit, so that the next owner of
 * a partition neither repeats finished events nor counts attempts from 1.
 *
 * The text is `muon1`, the beginning of the topic's id, and runs of offsets from the committed one on: `3d` three are done,
 * `2w0` two wait and had no attempt, `1r2` one is in its second attempt, `1w2@1700000000000` one waits for a time.
 *
 * @module
 */

/** Kafka keeps 4,096 characters by default. Runs beyond are left out, and their events may be handled again. */
const LONGEST = 4_000;
const RUN = /^([1-9]\d{0,14})(?:d|([wr])(\d{1,9})(?:@(\d{1,15}))?)$/;

/** The deliveries of an event that is not done. */
export interface Attempts {
  /** How many have begun. */
  readonly attempts: number;
  /** Whether the last one has no result. */
  readonly interrupted: boolean;
  /** When the next may begin, in ms since the epoch. 0: now. */
  readonly due: number;
}

/** Offsets that are alike. */
export interface Run {
  /** The first one. */
  readonly from: number;
  /** The one after the last. */
  readonly to: number;
  /** `undefined`: they are done. */
  readonly open: Attempts | undefined;
}

/** An event that no handler has had. */
export const UNTOUCHED: Attempts = { attempts: 0, interrupted: false, due: 0 };

/** Returns the metadata for runs that follow each other from the committed offset on. */
export function writeProgress(topicId: string, runs: Iterable<Run>): string {
  let text = headOf(topicId);
  let [last, count] = ["", 0];
  for (const { from, to, open } of runs) {
    if (to === from) continue;
    const state = open === undefined
      ? "d"
      : `${open.interrupted ? "r" : "w"}${open.attempts}${open.due > 0 ? `@${open.due}` : ""}`;
    if (state !== last) {
      if (count > 0) text += ` ${count}${last}`;
      if (text.length > LONGEST) return text;
      [last, count] = [state, 0];
    }
    count += to - from;
  }
  return count === 0 || last === "w0" ? text : `${text} ${count}${last}`;
}

/** Whether runs may have been left out of this metadata. */
export function isCutOff(metadata: string): boolean {
  return metadata.length > LONGEST;
}

/** Whether muon has written the metadata of a commit: for the topic with this id, or else for any topic. */
export function isProgress(metadata: string, topicId: string = ""): boolean {
  return metadata.startsWith(headOf(topicId));
}

/**
 * Reads the metadata of a commit. That of another program has no runs. Neither has that of a topic with another id,
 * because a mirror translates only the offset.
 */
export function readProgress(topicId: string, offset: number, metadata: string): Run[] {
  if (!isProgress(metadata, topicId)) return [];
  const words = metadata.split(" ").slice(2);
  const runs: Run[] = [];
  for (const word of words) {
    const [, count, state, attempts, due = 0] = RUN.exec(word) ?? [];
    if (count === undefined) return [];
    const open = state === undefined
      ? undefined
      : { attempts: Number(attempts), interrupted: state === "r", due: Number(due) };
    runs.push({ from: offset, to: offset += Number(count), open });
  }
  return runs;
}

function headOf(topicId: string): string {
  return `muon1 ${topicId.slice(0, 8)}`;
}
