/**
 * Finds, creates and names the JetStream streams that store events.
 *
 * @module
 */

import type { JetStreamClient, JetStreamManager, StreamConfig, StreamInfo } from "@nats-io/jetstream";
import { patternCovers } from "../../../../runtime/broker/rules.ts";
import { isPattern } from "../../../../runtime/base/model/definition.ts";
import { isError, messageOf, MuonError } from "../../../../runtime/base/model/errors.ts";
import type { Logger } from "../../../../runtime/base/log/log.ts";
import { loadPackage, rethrow } from "../../../../runtime/base/system/packages.ts";
import { StartError } from "../../../../runtime/base/system/start_error.ts";
import { fromHex, text, toHex, utf8 } from "../../../../runtime/base/util/bytes.ts";
import { failureOf } from "../../../../runtime/base/system/server_errors.ts";
import { JETSTREAM_CODES, type JetStreamApi } from "../../client/jetstream.ts";
import { type Nats } from "../../client/nats.ts";
import { checkFormat, formatMarkerIn } from "../../../../runtime/base/model/stored_format.ts";
import type { DataLossCheck } from "../../../shared/data_loss.ts";
import { subjectPrefixOf } from "../message.ts";
import { DISK_RETENTION } from "../../../../runtime/broker/create_broker.ts";

/** Nanoseconds in a millisecond: JetStream counts in nanoseconds. */
export const NANOS_PER_MS = 1_000_000;

/** The shortest and the longest retention that the server accepts, in ms. A longer retention is treated as unlimited. */
const [MIN_RETENTION, MAX_RETENTION] = [100, 200 * 365 * 86_400_000];
/** The maximum length of the name of a stream or consumer. */
export const MAX_JETSTREAM_NAME_LENGTH = 255;

/** One of muon's internal streams, such as the stream of dead letters. */
export interface InternalStream {
  /** The stream's name. */
  readonly name: string;
  /** The common prefix of the stream's subjects, including the final dot. */
  readonly prefix: string;
  /** The stream's settings. */
  readonly config: Partial<StreamConfig> & { readonly subjects: [string] };
}

/** The subject prefix and the internal streams of one namespace. */
export interface StreamLayout {
  /** The prefix that turns a topic into its NATS subject. */
  readonly prefix: string;
  /**
   * Whether the topics, their streams and their consumers belong to other programs. In that case, only muon's internal
   * streams are in the namespace.
   */
  readonly isExternal: boolean;
  /**
   * The subject of the format marker: a stream whose name shows that a later release of muon has changed the storage
   * format.
   */
  readonly formatMarker: string;
  /** The stream that stores the dead letters of all queues, with one subject for each queue. */
  readonly deadLetters: InternalStream;
  /** The stream that stores dead letters that are to be delivered again, until their queue has handled them. */
  readonly redelivery: InternalStream;
  /**
   * The stream that stores event metadata: the attempt counts of events that were delivered more than once, and the
   * chunks of dead letters that are too large.
   */
  readonly eventMetadata: InternalStream;
  /** The stream that stores delayed events until they are due. */
  readonly delayedEvents: InternalStream;
}

function layoutOf(namespace: string | undefined, isExternal: boolean): StreamLayout {
  const prefix = subjectPrefixOf(namespace);
  const internalStream = (name: string, pattern: string, config: Partial<StreamConfig>): InternalStream => ({
    name: encodeJetStreamName(prefix) + name,
    prefix: prefix + pattern.replace(/[*>].*/, ""),
    config: { ...config, subjects: [prefix + pattern] },
  });
  return {
    prefix: isExternal ? "" : prefix,
    isExternal,
    formatMarker: `${prefix}muon.format`,
    deadLetters: internalStream("muon_dead_letters", "muon.dead.*.*", {}),
    redelivery: internalStream("muon_redelivery", "muon.redelivery.*.*", { retention: "workqueue" }),
    eventMetadata: internalStream("muon_notes", "muon.notes.>", { max_msgs_per_subject: 1 }),
    delayedEvents: internalStream("muon_later", "muon.later.*.*", {
      retention: "workqueue",
      max_msgs_per_subject: 1,
    }),
  };
}

/** The settings with which new streams store events. */
export interface StreamStorageOptions {
  /** How long events are retained, in ms. If `undefined`, they are retained for 7 days. */
  readonly retention: number | undefined;
  /** Refuses an existing stream that loses its events. */
  readonly dataLoss: DataLossCheck;
  /** Logs a warning if an existing stream has a different retention. */
  readonly log: Logger;
  /** The number of servers that store each event. If `undefined`, a cluster uses three. */
  readonly replicas: number | undefined;
}

/** The JetStream clients of one NATS connection. */
export interface JetStream {
  /** The client that publishes and reads messages. */
  readonly client: JetStreamClient;
  /** The client that manages streams and consumers. */
  readonly manager: JetStreamManager;
  /** Names of the streams and subjects. */
  readonly layout: StreamLayout;
  /**
   * Connects, and creates `client` and `manager`.
   *
   * @throws {StartError} If the server has no JetStream.
   */
  open(): Promise<void>;
}

/** Loads the package `@nats-io/jetstream`. */
export function loadJetStream(): Promise<typeof import("@nats-io/jetstream")> {
  return loadPackage<typeof import("@nats-io/jetstream")>("@nats-io/jetstream", {
    neededBy: "NATS",
    load: async () => {
      try {
        return await import("@nats-io/jetstream");
      } catch (error) {
        rethrow(error);
      }
    },
  });
}

/**
 * Returns the JetStream clients of a connection. They are not open yet.
 *
 * @throws {StartError} If the package is not installed.
 */
export async function createJetStream(
  nats: Nats,
  namespace?: string,
  { isExternal = false }: { readonly isExternal?: boolean } = {},
): Promise<JetStream> {
  const library = await loadJetStream();
  let client: JetStreamClient;
  let manager: JetStreamManager;
  return {
    layout: layoutOf(namespace, isExternal),
    get client() {
      return client;
    },
    get manager() {
      return manager;
    },
    async open() {
      await nats.open();
      manager = await openManager(nats, library);
      client = library.jetstream(nats.connection);
    },
  };
}

async function openManager(
  nats: Nats,
  library: typeof import("@nats-io/jetstream"),
): Promise<JetStreamManager> {
  try {
    return await retryIfNoResponse(() => library.jetstreamManager(nats.connection));
  } catch (cause) {
    if (!hasNoResponders(cause) && !/not enabled/i.test(messageOf(cause))) {
      throw nats.error("open JetStream", cause);
    }
    throw new StartError(
      `The server at ${nats.servers} has no JetStream, which stores the events: start it with "nats-server -js", or ` +
        "choose a broker that does not store them, such as --broker nats",
      { cause },
    );
  }
}

/**
 * Whether a request has failed because no server responds on its subject. The JetStream package does not recognize this
 * error itself if it uses another version of `@nats-io/nats-core` than the connection.
 */
function hasNoResponders(error: unknown): boolean {
  return isError(error) && isError(error.cause) && error.cause.name === "NoResponders";
}

/**
 * Sends a request, and retries it if it gets no response. The server may restart, or elect a leader, while a process
 * starts.
 */
async function retryIfNoResponse<T>(request: () => Promise<T>): Promise<T> {
  for (let attemptCount = 1;; attemptCount++) {
    try {
      return await request();
    } catch (error) {
      if (attemptCount === 4 || !/timeout|disconnected/i.test(messageOf(error))) throw error;
    }
  }
}

/**
 * Checks the storage format of the events. The format marker is the name of a stream, because every account that may
 * publish may also list stream names.
 *
 * @throws {MuonError} `failed_precondition`, if the stored format is newer than this release supports.
 */
export async function checkStreamFormat({ manager, layout }: JetStream, nats: Nats): Promise<void> {
  const streamNames = await retryIfNoResponse(() => manager.streams.names(layout.formatMarker).next()).catch(
    (error): string[] => {
      if (/permissions violation/i.test(messageOf(error))) return [];
      throw nats.error("list the streams", error);
    },
  );
  for (const name of streamNames) checkFormat(`the events in NATS at ${nats.servers}`, formatMarkerIn(name));
}

/**
 * Returns an id for the stored data: the creation time of the dead-letter stream, as an ISO timestamp with nanoseconds.
 * Returns `undefined` if this user may not create or read that stream. A separate stream for an id would count against
 * the account's limit, and a backup preserves the creation time too.
 */
export async function storedIdOf(
  { manager, layout }: JetStream,
  streams: Streams,
): Promise<string | undefined> {
  try {
    await streams.ensureInternalStream(layout.deadLetters);
    return (await manager.streams.info(layout.deadLetters.name)).created;
  } catch (error) {
    if (isRefusal(error)) return undefined;
    throw error;
  }
}

/**
 * Encodes a text as a valid name of a stream or consumer. Letters and digits stay as they are, and a dot becomes `_`.
 *
 * @example
 * ```ts
 * encodeJetStreamName("user.created"); // "user_created"
 * encodeJetStreamName("user_created"); // "user=5Fcreated"
 * ```
 */
export function encodeJetStreamName(text: string): string {
  return text.replace(
    /[^A-Za-z0-9-]/gu,
    (character) => character === "." ? "_" : toHex(utf8(character)).toUpperCase().replace(/../g, "=$&"),
  );
}

/** Decodes a name that {@link encodeJetStreamName} has encoded. */
export function decodeJetStreamName(name: string): string {
  return name.replaceAll("_", ".").replace(
    /(?:=[0-9A-F]{2})+/g,
    (bytes) => text(fromHex(bytes.replaceAll("=", ""))),
  );
}

/** A message for one of muon's internal streams. */
export interface InternalStreamMessage {
  /** The message's subject, without the stream's prefix. */
  readonly subject: string;
  /** The message's payload. */
  readonly data: Uint8Array;
  /** A deduplication id: the server stores only one message for each id. @default {no deduplication} */
  readonly id?: string;
  /** The message is stored only if the last message of its subject has this stream position. @default {always} */
  readonly after?: number;
}

/** Finds the stream of each topic, and creates those that are missing. */
export class Streams {
  /** Names of the streams and subjects. */
  readonly layout: StreamLayout;
  readonly #jetstream: JetStream;
  readonly #api: JetStreamApi;
  readonly #storageOptions: StreamStorageOptions;
  readonly #checkedStreams = new Set<string>();
  readonly #streamNameCache = new Map<string, Promise<string>>();

  constructor(jetstream: JetStream, api: JetStreamApi, storage: StreamStorageOptions) {
    this.layout = jetstream.layout;
    this.#api = api;
    this.#jetstream = jetstream;
    this.#storageOptions = storage;
  }

  /**
   * Returns the name of the stream that stores a topic. This is an existing stream that has the topic's subject, or
   * else a new stream that is named after the topic.
   *
   * @throws {MuonError} If an external topic has no stream, no single stream has all subjects of a pattern, or the
   *   stream is in memory.
   */
  of(topic: string): Promise<string> {
    return this.#cachedStreamName(topic, async () => {
      const subject = this.layout.prefix + topic;
      const existingStream = await this.find(topic);
      const { retention = DISK_RETENTION } = this.#storageOptions;
      const max_age = retention > MAX_RETENTION
        ? 0
        : Math.round(Math.max(MIN_RETENTION, retention)) * NANOS_PER_MS;
      if (existingStream === undefined) {
        return await this.#createStream({ name: encodeJetStreamName(subject), subjects: [subject], max_age });
      }
      await this.#checkExistingStream(existingStream, max_age);
      return existingStream;
    });
  }

  /** Like {@link Streams.of}, but returns `undefined` instead of creating a missing stream. */
  async find(topic: string): Promise<string | undefined> {
    const subject = this.layout.prefix + topic;
    const [name, ...otherNames] = await this.#jetstream.manager.streams.names(subject).next();
    if (
      isPattern(topic) &&
      (name === undefined || otherNames.length > 0 || !await this.#coversPattern(name, subject))
    ) {
      const reason =
        `no single stream has all subjects of the pattern "${subject}": create such a stream, or name each topic`;
      // For topics that are not external, throw the same error as every broker without the `wildcard` ability.
      throw this.layout.isExternal
        ? this.#api.error("refused", reason)
        : new MuonError("unimplemented", `on the jetstream broker, ${reason}`, { id: "muon.broker" });
    }
    if (name !== undefined || !this.layout.isExternal) return name;
    throw this.#api.error(
      "refused",
      `no stream has the subject of the external topic "${topic}": ask its owner to create one, or use nats:// for it`,
    );
  }

  async #coversPattern(stream: string, pattern: string): Promise<boolean> {
    const { subjects = [] } = (await this.#jetstream.manager.streams.info(stream)).config;
    return subjects.some((subject) => patternCovers(subject, pattern));
  }

  /** Returns the name of one of muon's internal streams, and creates the stream if it is missing. */
  ensureInternalStream({ name, config }: InternalStream): Promise<string> {
    return this.#cachedStreamName(name, async () => {
      // Look for the stream before creating it. An operator may have created it for an account that may not create
      // streams, or that has reached its limit of streams.
      const existingNames = await this.#jetstream.manager.streams.names(config.subjects[0]).next();
      return existingNames.includes(name) ? name : await this.#createStream({ ...config, name });
    });
  }

  /**
   * Stores a message in one of muon's internal streams, and creates the stream if it is missing. Returns the message's
   * stream position.
   */
  async send(stream: InternalStream, { subject, data, id, after }: InternalStreamMessage): Promise<number> {
    for (let isFirstAttempt = true;; isFirstAttempt = false) {
      // Create the dead-letter stream first, because an account may be limited to a few streams, and that stream is the
      // most important.
      await this.ensureInternalStream(this.layout.deadLetters).catch(() => {});
      await this.ensureInternalStream(stream);
      try {
        const { seq } = await this.#jetstream.client.publish(stream.prefix + subject, data, {
          ...(id === undefined ? {} : { msgID: id }),
          ...(after === undefined ? {} : { expect: { lastSubjectSequence: after } }),
        });
        return seq;
      } catch (error) {
        if (isRefusal(error)) throw error;
        this.forget(stream.name);
        if (!isFirstAttempt) throw error;
      }
    }
  }

  /**
   * Removes streams from the cache, because they may have been deleted. `keys` are topics, or names of muon's internal
   * streams.
   */
  forget(...keys: readonly string[]): void {
    for (const key of keys) this.#streamNameCache.delete(key);
  }

  async #checkExistingStream(stream: string, wantedMaxAge: number): Promise<void> {
    if (this.#checkedStreams.has(stream)) return;
    const { dataLoss, retention, log } = this.#storageOptions;
    // An account that may not read the settings is accepted.
    const { config } = await this.#jetstream.manager.streams.info(stream).catch(
      (error): Partial<StreamInfo> => {
        if (!isRefusal(error)) throw error;
        return {};
      },
    );
    await dataLoss.check({
      place: stream,
      settings: config?.storage !== "memory" ? [] : [
        `the stream "${stream}" has storage memory, so NATS loses its events when it restarts: create it with file storage`,
      ],
    });
    this.#checkedStreams.add(stream);
    if (retention === undefined || config === undefined || config.max_age === wantedMaxAge) return;
    log.warn(
      `--broker_retention applies to new topics only: change this one with "nats stream edit ${stream} --max-age"`,
      { stream, ms: config.max_age / NANOS_PER_MS },
    );
  }

  #cachedStreamName(key: string, find: () => Promise<string>): Promise<string> {
    let name = this.#streamNameCache.get(key);
    if (name === undefined) {
      this.#streamNameCache.set(key, name = find());
      name.catch(() => this.#streamNameCache.delete(key));
    }
    return name;
  }

  async #createStream(config: Partial<StreamConfig> & { readonly name: string }): Promise<string> {
    // Use `discard: "new"`: if the account limits the stream's size, a full stream must refuse new events instead of
    // dropping the oldest.
    const { replicas } = this.#storageOptions;
    await this.#api.addStream({
      ...config,
      storage: "file",
      discard: "new",
      ...replicas && { num_replicas: replicas },
    });
    return config.name;
  }
}

/** Whether an error means that the stream, consumer or message does not exist. */
export function isMissing(error: unknown): boolean {
  // The list includes the separate error code that some servers return for a deleted message.
  return hasJetStreamCode(error, 10059, 10014, 10037, 10043, 10057);
}

/** Whether an error means that a message, or its header, is larger than its stream allows. */
export function isTooLarge(error: unknown): boolean {
  return hasJetStreamCode(error, 10054, 10097);
}

/** Whether JetStream has refused a request, such as an event for a full stream. A retry would fail too. */
export function isRefusal(error: unknown): boolean {
  const failureKind = failureOf(error);
  if (failureKind !== undefined) return failureKind !== "unreachable" && failureKind !== "unknown";
  if (error instanceof MuonError && error.status === "failed_precondition") return true;
  if (!isError(error)) return false;
  return error.name === "JetStreamApiError"
    ? !hasJetStreamCode(error, JETSTREAM_CODES.unavailable, JETSTREAM_CODES.offline)
    : /permissions violation/i.test(error.message);
}

/** Whether an error is a JetStream error with one of the given codes. */
export function hasJetStreamCode(error: unknown, ...codes: readonly number[]): boolean {
  return isError(error) && codes.includes((error as { readonly code?: unknown }).code as number);
}
