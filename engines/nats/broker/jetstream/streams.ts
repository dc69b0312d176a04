/**
 * The streams that store events, and their names.
 *
 * @module
 */

import type { JetStreamClient, JetStreamManager, StreamConfig } from "@nats-io/jetstream";
import { covers } from "../../../../runtime/broker/patterns.ts";
import { isPattern } from "../../../../runtime/model/definition.ts";
import { isError, messageOf, MuonError } from "../../../../runtime/model/errors.ts";
import type { Logger } from "../../../../runtime/system/log.ts";
import { loadPackage, rethrow } from "../../../../runtime/system/packages.ts";
import { StartError } from "../../../../runtime/system/start_error.ts";
import { fromHex, text, toHex, utf8 } from "../../../../runtime/util/bytes.ts";
import { failureOf } from "../../../../runtime/engine_support/errors.ts";
import { CODES, type JetStreamApi } from "../../client/jetstream.ts";
import { type Nats } from "../../client/nats.ts";
import { checkFormat, markerIn } from "../../../../runtime/model/stored_format.ts";
import { prefixOf } from "../message.ts";
import { DISK_RETENTION } from "../../../../runtime/broker/retention.ts";

/** Nanoseconds in a millisecond: JetStream counts in nanoseconds. */
export const NANOS = 1_000_000;

/** How long dead letters and what belongs to them are kept, in ns: 30 days. */
const MONTH = 30 * 86_400_000 * NANOS;

/** The retentions that the server accepts, in ms. A longer one is none. */
const [SHORTEST, LONGEST] = [100, 200 * 365 * 86_400_000];
/** Most characters of the name of a stream or consumer. */
export const MAX_NAME = 255;

/** One of muon's own streams. */
export interface OwnStream {
  /** Its name. */
  readonly name: string;
  /** What its subjects begin with, up to the last dot. */
  readonly prefix: string;
  /** Its settings. */
  readonly config: Partial<StreamConfig> & { readonly subjects: [string] };
}

/** Where the events of one namespace are. */
export interface Layout {
  /** What the subject of a topic begins with. */
  readonly prefix: string;
  /** Whether the topics, their streams and their consumers belong to others. Only muon's own streams are in the namespace then. */
  readonly isExternal: boolean;
  /** The subject of the stream whose name says that a later release has changed the format. */
  readonly marker: string;
  /** Stores the dead letters of all queues, each with its own subject. */
  readonly dead: OwnStream;
  /** Stores dead letters that are to be delivered again, until their queue has handled them. */
  readonly redelivery: OwnStream;
  /** Stores the attempts of events that were delivered more than once, and the parts of letters that are too large. */
  readonly notes: OwnStream;
  /** Stores events until they are due. */
  readonly later: OwnStream;
}

function layoutOf(namespace: string | undefined, isExternal: boolean): Layout {
  const prefix = prefixOf(namespace);
  const own = (name: string, pattern: string, config: Partial<StreamConfig>): OwnStream => ({
    name: nameOf(prefix) + name,
    prefix: prefix + pattern.replace(/[*>].*/, ""),
    config: { ...config, subjects: [prefix + pattern] },
  });
  return {
    prefix: isExternal ? "" : prefix,
    isExternal,
    marker: `${prefix}muon.format`,
    dead: own("muon_dead_letters", "muon.dead.*.*", { max_age: MONTH }),
    redelivery: own("muon_redelivery", "muon.redelivery.*.*", { max_age: MONTH, retention: "workqueue" }),
    notes: own("muon_notes", "muon.notes.>", { max_age: MONTH, max_msgs_per_subject: 1 }),
    later: own("muon_later", "muon.later.*.*", { retention: "workqueue", max_msgs_per_subject: 1 }),
  };
}

/** How new streams store events. */
export interface Storage {
  /** How long events are kept, in ms. `undefined`: 7 days. */
  readonly retention: number | undefined;
  /** Logs if a stream has another retention. */
  readonly log: Logger;
  /** Number of servers that store each event. `undefined`: three on a cluster. */
  readonly replicas: number | undefined;
}

/** JetStream on a connection. */
export interface JetStream {
  /** Publishes and reads. */
  readonly client: JetStreamClient;
  /** Creates streams and consumers. */
  readonly manager: JetStreamManager;
  /** Names of the streams and subjects. */
  readonly layout: Layout;
}

/** Loads the package of JetStream. */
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
 * Opens JetStream on a connection.
 *
 * @throws {StartError} If the package is not installed, or the server has no JetStream.
 */
export async function openJetStream(
  nats: Nats,
  namespace?: string,
  { isExternal = false }: { readonly isExternal?: boolean } = {},
): Promise<JetStream> {
  const library = await loadJetStream();
  try {
    const manager = await patiently(() => library.jetstreamManager(nats.connection));
    return { layout: layoutOf(namespace, isExternal), client: library.jetstream(nats.connection), manager };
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
 * Whether nobody serves a request. The package for JetStream does not recognize this error if it has another version of
 * `@nats-io/nats-core` than the connection.
 */
function hasNoResponders(error: unknown): boolean {
  return isError(error) && isError(error.cause) && error.cause.name === "NoResponders";
}

/** Repeats a request that got no response: the server may restart, or elect a leader, while a process starts. */
async function patiently<T>(request: () => Promise<T>): Promise<T> {
  for (let tries = 1;; tries++) {
    try {
      return await request();
    } catch (error) {
      if (tries === 4 || !/timeout|disconnected/i.test(messageOf(error))) throw error;
    }
  }
}

/**
 * Checks the format of the events. Its marker is the name of a stream, because anyone who may publish may list names.
 *
 * @throws {MuonError} `failed_precondition`, if it is a newer one.
 */
export async function checkStreams({ manager, layout }: JetStream, nats: Nats): Promise<void> {
  const names = await patiently(() => manager.streams.names(layout.marker).next()).catch(
    (error): string[] => {
      if (/permissions violation/i.test(messageOf(error))) return [];
      throw nats.error("list the streams", error);
    },
  );
  for (const name of names) checkFormat(`the events in NATS at ${nats.servers}`, markerIn(name));
}

/**
 * Returns when the stream of dead letters was created, in ns; `undefined` if this user may not create or read it. A
 * stream for an id would count against the account's limit, and a backup keeps this time, too.
 */
export async function storedIdOf(
  { manager, layout }: JetStream,
  streams: Streams,
): Promise<string | undefined> {
  try {
    await streams.own(layout.dead);
    return (await manager.streams.info(layout.dead.name)).created;
  } catch (error) {
    if (isRefusal(error)) return undefined;
    throw error;
  }
}

/**
 * Returns a text as a name for a stream or consumer. Letters and digits stay as they are, and a dot becomes `_`.
 *
 * @example
 * ```ts
 * nameOf("user.created"); // "user_created"
 * nameOf("user_created"); // "user=5Fcreated"
 * ```
 */
export function nameOf(text: string): string {
  return text.replace(
    /[^A-Za-z0-9-]/gu,
    (character) => character === "." ? "_" : toHex(utf8(character)).toUpperCase().replace(/../g, "=$&"),
  );
}

/** Returns the text of which {@link nameOf} made a name. */
export function textOfName(name: string): string {
  return name.replaceAll("_", ".").replace(
    /(?:=[0-9A-F]{2})+/g,
    (bytes) => text(fromHex(bytes.replaceAll("=", ""))),
  );
}

/** A message for one of muon's own streams. */
export interface OwnMessage {
  /** Its subject, after the prefix of the stream. */
  readonly subject: string;
  /** Its bytes. */
  readonly data: Uint8Array;
  /** The server stores one message for each id. @default {it stores each} */
  readonly id?: string;
  /** Store it only if the subject's last message has this position. @default {always} */
  readonly after?: number;
}

/** Finds the stream of each topic, and creates those that are missing. */
export class Streams {
  /** Names of the streams and subjects. */
  readonly layout: Layout;
  readonly #manager: JetStreamManager;
  readonly #client: JetStreamClient;
  readonly #api: JetStreamApi;
  readonly #storage: Storage;
  readonly #compared = new Set<string>();
  readonly #names = new Map<string, Promise<string>>();

  constructor({ manager, client, layout }: JetStream, api: JetStreamApi, storage: Storage) {
    this.layout = layout;
    this.#api = api;
    this.#client = client;
    this.#manager = manager;
    this.#storage = storage;
  }

  /**
   * Returns the name of the stream that stores a topic. That is the stream that somebody has created for the subject, or
   * a new one with the topic's own name.
   *
   * @throws {MuonError} If an external topic has no stream, or no single stream has all subjects of a pattern.
   */
  of(topic: string): Promise<string> {
    return this.#once(topic, async () => {
      const subject = this.layout.prefix + topic;
      const existing = await this.find(topic);
      const { retention = DISK_RETENTION } = this.#storage;
      const max_age = retention > LONGEST ? 0 : Math.round(Math.max(SHORTEST, retention)) * NANOS;
      if (existing === undefined) {
        return await this.#add({ name: nameOf(subject), subjects: [subject], max_age });
      }
      if (this.#storage.retention !== undefined) await this.#compare(existing, max_age);
      return existing;
    });
  }

  /** As {@link Streams.of}, but it creates no stream. */
  async find(topic: string): Promise<string | undefined> {
    const subject = this.layout.prefix + topic;
    const [name, ...others] = await this.#manager.streams.names(subject).next();
    if (isPattern(topic) && (name === undefined || others.length > 0 || !await this.#covers(name, subject))) {
      const reason =
        `no single stream has all subjects of the pattern "${subject}": create such a stream, or name each topic`;
      // For its own topics, the broker refuses as each broker without `wildcard` does.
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

  async #covers(stream: string, pattern: string): Promise<boolean> {
    const { subjects = [] } = (await this.#manager.streams.info(stream)).config;
    return subjects.some((subject) => covers(subject, pattern));
  }

  /** Returns the name of one of muon's own streams. */
  own({ name, config }: OwnStream): Promise<string> {
    return this.#once(name, async () => {
      // An operator may have created it for an account that may not, or that has no room for another stream.
      const existing = await this.#manager.streams.names(config.subjects[0]).next();
      return existing.includes(name) ? name : await this.#add({ ...config, name });
    });
  }

  /** Stores a message in one of muon's own streams, which it creates if that is missing. Returns its position. */
  async send(stream: OwnStream, { subject, data, id, after }: OwnMessage): Promise<number> {
    for (let first = true;; first = false) {
      // An account may have few streams. Dead letters need theirs most.
      await this.own(this.layout.dead).catch(() => {});
      await this.own(stream);
      try {
        const { seq } = await this.#client.publish(stream.prefix + subject, data, {
          ...(id === undefined ? {} : { msgID: id }),
          ...(after === undefined ? {} : { expect: { lastSubjectSequence: after } }),
        });
        return seq;
      } catch (error) {
        if (isRefusal(error)) throw error;
        this.forget(stream.name);
        if (!first) throw error;
      }
    }
  }

  /** Looks streams up again next time, as they may have been deleted. `keys`: topics, or names of muon's own streams. */
  forget(...keys: readonly string[]): void {
    for (const key of keys) this.#names.delete(key);
  }

  async #compare(stream: string, wanted: number): Promise<void> {
    if (this.#compared.has(stream)) return;
    this.#compared.add(stream);
    const info = await this.#manager.streams.info(stream).catch((): undefined => undefined);
    if (info === undefined || info.config.max_age === wanted) return;
    this.#storage.log.warn(
      `--broker_retention applies to new topics only: change this one with "nats stream edit ${stream} --max-age"`,
      { stream, ms: info.config.max_age / NANOS },
    );
  }

  #once(key: string, find: () => Promise<string>): Promise<string> {
    let name = this.#names.get(key);
    if (name === undefined) {
      this.#names.set(key, name = find());
      name.catch(() => this.#names.delete(key));
    }
    return name;
  }

  async #add(config: Partial<StreamConfig> & { readonly name: string }): Promise<string> {
    // If the account limits its size, a full stream must refuse events, and not drop the oldest.
    const { replicas } = this.#storage;
    await this.#api.addStream({
      ...config,
      storage: "file",
      discard: "new",
      ...replicas && { num_replicas: replicas },
    });
    return config.name;
  }
}

/** Whether an error says that the stream, consumer or message does not exist. */
export function isMissing(error: unknown): boolean {
  // A deleted message is an error of its own on some servers.
  return isCode(error, 10059, 10014, 10037, 10043, 10057);
}

/** Whether an error says that a message, or its header, is larger than its stream allows. */
export function isTooLarge(error: unknown): boolean {
  return isCode(error, 10054, 10097);
}

/** Whether JetStream has refused a request, such as an event for a full stream. Another attempt would fail, too. */
export function isRefusal(error: unknown): boolean {
  const failure = failureOf(error);
  if (failure !== undefined) return failure !== "unreachable" && failure !== "unknown";
  if (!isError(error)) return false;
  return error.name === "JetStreamApiError"
    ? !isCode(error, CODES.unavailable, CODES.offline)
    : /permissions violation/i.test(error.message);
}

/** Whether an error is JetStream's with one of these codes. */
export function isCode(error: unknown, ...codes: readonly number[]): boolean {
  return isError(error) && codes.includes((error as { readonly code?: unknown }).code as number);
}
