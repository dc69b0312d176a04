/**
 * Encodes a queue's progress beyond its committed offset. The progress is stored in the metadata of the commit, so that
 * the next owner of a partition neither repeats finished events nor restarts their attempt counts at 1.
 *
 * The text consists of `muon1`, the first characters of the topic's id, and consecutive ranges of offsets, starting at
 * the committed offset. For example, `3d` means that three events are done, `2w0` that two wait and have had no
 * attempt, `1r2` that one is running its second attempt, and `1w2@1700000000000` that one has had two attempts and
 * waits until that time.
 *
 * @module
 */

/**
 * The length at which the metadata is truncated, because Kafka allows 4,096 characters by default. The events of the
 * omitted ranges may be handled again.
 */
const MAX_METADATA_LENGTH = 4_000;
const RANGE_PATTERN = /^([1-9]\d{0,14})(?:d|([wr])(\d{1,9})(?:@(\d{1,15}))?)$/;

/** The delivery state of an unfinished event. */
export interface EventDeliveryState {
  /** The number of the event's deliveries that have begun. */
  readonly attempts: number;
  /** Whether the last delivery has no recorded result. */
  readonly interrupted: boolean;
  /** The earliest time of the next delivery, in ms since the epoch. 0 means immediately. */
  readonly due: number;
}

/** A range of consecutive offsets whose events have the same state. */
export interface OffsetRange {
  /** The first offset of the range. */
  readonly from: number;
  /** The offset after the last offset of the range. */
  readonly to: number;
  /** The delivery state of the events, or `undefined` if they are finished. */
  readonly open: EventDeliveryState | undefined;
}

/** The state of an event that has never been passed to a handler. */
export const UNDELIVERED_STATE: EventDeliveryState = { attempts: 0, interrupted: false, due: 0 };

/** Encodes consecutive offset ranges, starting at the committed offset, as commit metadata. */
export function writeProgress(topicId: string, ranges: Iterable<OffsetRange>): string {
  let text = metadataPrefixOf(topicId);
  let [lastState, count] = ["", 0];
  for (const { from, to, open: deliveryState } of ranges) {
    if (to === from) continue;
    const state = deliveryState === undefined
      ? "d"
      : `${deliveryState.interrupted ? "r" : "w"}${deliveryState.attempts}${
        deliveryState.due > 0 ? `@${deliveryState.due}` : ""
      }`;
    if (state !== lastState) {
      if (count > 0) text += ` ${count}${lastState}`;
      if (text.length > MAX_METADATA_LENGTH) return text;
      [lastState, count] = [state, 0];
    }
    count += to - from;
  }
  return count === 0 || lastState === "w0" ? text : `${text} ${count}${lastState}`;
}

/** Whether the metadata has reached the length limit, so that ranges may have been omitted. */
export function isProgressTruncated(metadata: string): boolean {
  return metadata.length > MAX_METADATA_LENGTH;
}

/**
 * Whether muon has written this commit metadata. If `topicId` is given, the metadata must also be for the topic with
 * that id.
 */
export function isProgressMetadata(metadata: string, topicId: string = ""): boolean {
  return metadata.startsWith(metadataPrefixOf(topicId));
}

/**
 * Decodes the offset ranges in commit metadata. Returns no ranges if another program wrote the metadata. Also returns
 * none if the metadata is for a topic with another id, because a mirror translates only the committed offset.
 */
export function readProgress(topicId: string, offset: number, metadata: string): OffsetRange[] {
  if (!isProgressMetadata(metadata, topicId)) return [];
  const words = metadata.split(" ").slice(2);
  const ranges: OffsetRange[] = [];
  for (const word of words) {
    const [, count, state, attempts, due = 0] = RANGE_PATTERN.exec(word) ?? [];
    if (count === undefined) return [];
    const deliveryState = state === undefined
      ? undefined
      : { attempts: Number(attempts), interrupted: state === "r", due: Number(due) };
    ranges.push({ from: offset, to: offset += Number(count), open: deliveryState });
  }
  return ranges;
}

function metadataPrefixOf(topicId: string): string {
  return `muon1 ${topicId.slice(0, 8)}`;
}
