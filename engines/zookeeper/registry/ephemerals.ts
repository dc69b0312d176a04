/**
 * Registers nodes as ephemeral nodes of ZooKeeper, and brings them back after their session has expired.
 *
 * @module
 */

import { EngineError } from "../../../runtime/engine_support/errors.ts";
import type { ServiceRecord } from "../../../runtime/model/record/record.ts";
import type { RecordWriter } from "../../../runtime/registry/followed.ts";
import { byNode, keyOf, parseStored, SHARED_ID } from "../../../runtime/registry/registration.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import { utf8 } from "../../../runtime/util/bytes.ts";
import {
  type Ensemble,
  type Znode,
  type ZooKeeperConnection,
  ZooKeeperSession,
} from "../client/zookeeper.ts";
import { pathsOfNode } from "./format.ts";

/** Largest record, in bytes. A server drops the connection at a request of 1 MiB. */
const MAX_RECORD = 1_000_000;
/** Time between two attempts to connect again, in ms. */
const RETRY = 250;
/** Attempts to write a path that others write, too. */
const TRIES = 3;

/** Options of {@link Ephemerals}. */
export interface EphemeralsOptions {
  /** The servers. */
  readonly ensemble: Ensemble;
  /** The path above all services. */
  readonly root: string;
  /** Returns a connection on which to remove the nodes of other processes. */
  readonly connection: () => Promise<ZooKeeperConnection>;
  /** Logs if another process has the same node id. */
  readonly log: Logger;
}

/** A node that this process has registered. */
interface Own {
  readonly record: ServiceRecord;
  readonly text: string;
  readonly session: ZooKeeperSession;
}

/** The timeout of a session is the time to live of its nodes, so there is one session for each. */
export class Ephemerals implements RecordWriter {
  readonly attached = "a record lives as long as the session of its process";
  readonly #options: EphemeralsOptions;
  readonly #sessions = new Map<number, ZooKeeperSession>();
  readonly #kept = new Set<ZooKeeperSession>();
  readonly #own = new Map<string, Own>();
  readonly #ending = new AbortController();
  #queue: Promise<unknown> = Promise.resolve();
  #hasWarned = false;

  constructor(options: EphemeralsOptions) {
    this.#options = options;
  }

  async put(record: ServiceRecord, ttl: number): Promise<void> {
    const session = this.#sessions.get(ttl) ?? new ZooKeeperSession(this.#options.ensemble, ttl);
    this.#sessions.set(ttl, session);
    for (const one of byNode(record)) {
      const own = { record: one, text: JSON.stringify(one), session };
      const size = utf8(own.text).length;
      if (size > MAX_RECORD) {
        throw new RangeError(
          `Record of service "${record.name}" must fit into ${MAX_RECORD} bytes: it has ${size}; split the service`,
        );
      }
      const connection = await session.connection();
      await this.#inTurn(async () => {
        await this.#write(connection, own);
        this.#own.set(keyOf(one), own);
      });
      if (!this.#kept.has(session)) void this.#keep(session, connection);
    }
  }

  async renew(record: ServiceRecord, ttl: number): Promise<boolean> {
    for (const one of byNode(record)) {
      const own = this.#own.get(keyOf(one));
      if (own === undefined || own.session !== this.#sessions.get(ttl) || own.text !== JSON.stringify(one)) {
        return false;
      }
      const { there } = await this.#find(await own.session.connection(), one);
      if (there?.isOwn && there.text === own.text) continue;
      if (there !== undefined && there.text !== own.text && !this.#hasWarned) {
        this.#hasWarned = true;
        this.#options.log.warn(SHARED_ID, { service: one.name, id: one.nodes[0]!.id });
      }
      return false;
    }
    return true;
  }

  async remove(record: ServiceRecord): Promise<void> {
    for (const one of byNode(record)) {
      await this.#inTurn(async () => {
        const own = this.#own.get(keyOf(one));
        this.#own.delete(keyOf(one));
        const connection = await (own?.session.connection() ?? this.#options.connection());
        const { path, there } = await this.#find(connection, one);
        const { address } = one.nodes[0]!;
        const found = recordIn(there);
        if (
          found !== undefined && keyOf(found) === keyOf(one) &&
          ["", found.nodes[0]!.address].includes(address)
        ) {
          await connection.remove(path, there!);
        }
      });
    }
  }

  /** Ends the sessions, and with them the nodes. */
  async close(): Promise<void> {
    this.#ending.abort();
    await Promise.all([...this.#sessions.values()].map((session) => session.close()));
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    const done = this.#queue.then(work);
    this.#queue = done.catch(() => {});
    return done;
  }

  /** Connects again after each loss: the session may expire before the next renewal. */
  async #keep(session: ZooKeeperSession, first: ZooKeeperConnection): Promise<void> {
    const { signal } = this.#ending;
    this.#kept.add(session);
    await lossOf(first);
    while (!signal.aborted) {
      try {
        await sleep(this.#options.ensemble.clock, RETRY, { signal, background: true });
        const connection = await session.connection();
        await this.#inTurn(async () => {
          for (const own of this.#own.values()) {
            if (own.session === session) await this.#write(connection, own);
          }
        });
        await lossOf(connection);
      } catch {
        // Renewals fail, too, and that is logged.
      }
    }
  }

  /** After a quick restart, the path still belongs to the old session, and would end with it. */
  async #write(connection: ZooKeeperConnection, { record, text }: Own): Promise<void> {
    for (let tries = 0; tries < TRIES; tries++) {
      const { path, there } = await this.#find(connection, record);
      if (there?.isOwn && there.text === text) return;
      if (await connection.putEphemeral(path, { text, replaces: there })) return;
    }
    throw new EngineError("refused", `another process keeps writing the node ${record.nodes[0]!.id}`, {
      engine: "ZooKeeper",
      servers: this.#options.ensemble.address.text,
    });
  }

  /** Returns the path of a node, and what it holds. */
  async #find(
    connection: ZooKeeperConnection,
    record: ServiceRecord,
  ): Promise<{ readonly path: string; readonly there: Znode | undefined }> {
    const [usual, second] = pathsOfNode(this.#options.root, record);
    const [atUsual, atSecond] = await Promise.all([connection.get(usual), connection.get(second)]);
    const other = recordIn(atUsual);
    const isTaken = other !== undefined && keyOf(other) !== keyOf(record);
    return isTaken || atSecond !== undefined
      ? { path: second, there: atSecond }
      : { path: usual, there: atUsual };
  }
}

function lossOf({ lost }: ZooKeeperConnection): Promise<unknown> {
  return new Promise((resolve) =>
    lost.aborted ? resolve(undefined) : lost.addEventListener("abort", resolve)
  );
}

/** Readers report an invalid record. */
function recordIn(znode: Znode | undefined): ServiceRecord | undefined {
  try {
    return znode && parseStored(znode.text);
  } catch {
    return undefined;
  }
}
