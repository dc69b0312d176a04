/**
 * The streams that store events, and their names.
 *
 * @module
 */

import type { JetStreamClient, JetStreamManager, StreamConfig } from "@nats-io/jetstream";
import { isError, messageOf } from "../../model/errors.ts";
import { loadPackage, rethrow } from "../../system/packages.ts";
import { StartError } from "../../system/start_error.ts";
import { utf8 } from "../../util/bytes.ts";
import { type Nats } from "../../engine/nats.ts";
import { checkFormat, markerIn } from "../../model/stored_format.ts";

/** Nanoseconds in a millisecond: JetStream counts in nanoseconds. */
export const NANOS = 1_000_000;

const DAY = 86_400_000;

/** Stores the dead letters of all queues, each with its own subject. */
export const DEAD_LETTERS = { name: "muon_dead_letters", subjects: ["muon.dead.*.*"] } as const;
/** Stores dead letters that are to be delivered again, until their queue has handled them. */
export const REDELIVERY = { name: "muon_redelivery", subjects: ["muon.redelivery.*.*"] } as const;

/** How new streams store events. */
export interface Storage {
  /** How long events are kept, in ms. */
  readonly retention: number;
  /** Number of servers that store each event. */
  readonly replicas: number;
}

/** JetStream on a connection. */
export interface JetStream {
  /** Publishes and reads. */
  readonly client: JetStreamClient;
  /** Creates streams and consumers. */
  readonly manager: JetStreamManager;
}

/**
 * Opens JetStream on a connection.
 *
 * @throws {StartError} If the package is not installed, or the server has no JetStream.
 */
export async function openJetStream(nats: Nats): Promise<JetStream> {
  const library = await loadPackage<typeof import("@nats-io/jetstream")>("@nats-io/jetstream", {
    neededBy: "NATS",
    load: () => import("@nats-io/jetstream").catch(rethrow),
  });
  try {
    return {
      client: library.jetstream(nats.connection),
      manager: await library.jetstreamManager(nats.connection),
    };
  } catch (cause) {
    throw new StartError(
      `The server at ${nats.servers} has no JetStream, which stores the events: start it with "nats-server -js", or ` +
        "choose a broker that does not store them, such as --broker nats",
      { cause },
    );
  }
}

/**
 * Checks the format of the events. Its marker is the name of a stream, because anyone who may publish may list names.
 *
 * @throws {MuonError} `failed_precondition`, if it is a newer one.
 */
export async function checkStreams({ manager }: JetStream, nats: Nats): Promise<void> {
  const names = await manager.streams.names("muon.format").next().catch((error): string[] => {
    if (/permissions violation/i.test(messageOf(error))) return [];
    throw nats.error("list the streams", error);
  });
  for (const name of names) checkFormat(`the events in NATS at ${nats.servers}`, markerIn(name));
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
    (character) =>
      character === "."
        ? "_"
        : Array.from(utf8(character), (byte) => `=${byte.toString(16).toUpperCase().padStart(2, "0")}`).join(
          "",
        ),
  );
}

/** Finds the stream of each topic, and creates those that are missing. */
export class Streams {
  readonly #manager: JetStreamManager;
  readonly #storage: Storage;
  readonly #names = new Map<string, Promise<string>>();

  constructor(manager: JetStreamManager, storage: Storage) {
    this.#manager = manager;
    this.#storage = storage;
  }

  /**
   * Returns the name of the stream that stores a topic. That is the stream that somebody has created for the subject, or
   * a new one with the topic's own name.
   */
  of(topic: string): Promise<string> {
    return this.#once(topic, async () => {
      const [existing] = await this.#manager.streams.names(topic).next();
      return existing ??
        await this.#add({ name: nameOf(topic), subjects: [topic], max_age: this.#storage.retention * NANOS });
    });
  }

  /** Returns the name of one of muon's own streams. */
  own({ name, subjects }: typeof DEAD_LETTERS | typeof REDELIVERY): Promise<string> {
    return this.#once(name, () =>
      this.#add({
        name,
        subjects: [...subjects],
        max_age: 30 * DAY * NANOS,
        ...(name === REDELIVERY.name ? { retention: "workqueue" } : {}),
      }));
  }

  /** Looks the stream up again next time, as it may have been deleted. */
  forget(topic: string): void {
    this.#names.delete(topic);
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
    try {
      await this.#manager.streams.add({ ...config, storage: "file", num_replicas: this.#storage.replicas });
    } catch (error) {
      // Another process has created it, with other settings.
      if (!isCode(error, IN_USE)) throw error;
    }
    return config.name;
  }
}

const IN_USE = 10058;
/** The stream, consumer or message does not exist. */
export const NOT_FOUND: readonly number[] = [10059, 10014, 10037];

/** Whether an error is JetStream's with one of these codes. */
export function isCode(error: unknown, ...codes: readonly number[]): boolean {
  return isError(error) && codes.includes((error as { readonly code?: unknown }).code as number);
}
