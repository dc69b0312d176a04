/**
 * Registers the nodes of services as ephemeral ZooKeeper nodes, and recreates them after their session has expired.
 *
 * @module
 */

import { Semaphore } from "../../../runtime/base/util/semaphore.ts";
import { EngineError } from "../../../runtime/base/system/server_errors.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import {
  byNode,
  keyOf,
  parseStored,
  type RecordWriter,
  SHARED_ID,
} from "../../../runtime/registry/driver.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import {
  type Ensemble,
  type Znode,
  type ZooKeeperConnection,
  ZooKeeperSession,
} from "../client/zookeeper.ts";
import { pathsOfNode } from "./format.ts";

/** The maximum size of a record, in bytes. A server drops the connection if a request reaches 1 MiB. */
const MAX_RECORD_BYTES = 1_000_000;
/** The time between two attempts to reconnect, in ms. */
const RECONNECT_DELAY = 250;
/** The maximum number of attempts to write a path that other processes are writing too. */
const MAX_WRITE_ATTEMPTS = 3;

/** Options of {@link EphemeralNodeWriter}. */
export interface EphemeralNodeWriterOptions {
  /** The ZooKeeper cluster. */
  readonly ensemble: Ensemble;
  /** The parent path of all services. */
  readonly root: string;
  /** Returns a connection on which to remove the nodes of other processes. */
  readonly connection: () => Promise<ZooKeeperConnection>;
  /** Receives a warning if another process uses the same node id. */
  readonly log: Logger;
}

/** A node that this process has registered. */
interface RegisteredNode {
  readonly record: ServiceRecord;
  readonly text: string;
  readonly session: ZooKeeperSession;
}

/**
 * Writes records as ephemeral nodes. It has one session for each distinct time to live, because the session's timeout
 * serves as the time to live of its nodes.
 */
export class EphemeralNodeWriter implements RecordWriter {
  readonly attached = "a record lives as long as the session of its process";
  readonly #options: EphemeralNodeWriterOptions;
  readonly #sessionsByTtl = new Map<number, ZooKeeperSession>();
  readonly #maintainedSessions = new Set<ZooKeeperSession>();
  readonly #registeredNodes = new Map<string, RegisteredNode>();
  readonly #closeController = new AbortController();
  readonly #writes = new Semaphore(1);
  #hasWarnedOfSharedId = false;

  constructor(options: EphemeralNodeWriterOptions) {
    this.#options = options;
  }

  async put(record: ServiceRecord, ttl: number): Promise<void> {
    const session = this.#sessionsByTtl.get(ttl) ?? new ZooKeeperSession(this.#options.ensemble, ttl);
    this.#sessionsByTtl.set(ttl, session);
    for (const nodeRecord of byNode(record)) {
      const registeredNode = { record: nodeRecord, text: JSON.stringify(nodeRecord), session };
      const size = utf8(registeredNode.text).length;
      if (size > MAX_RECORD_BYTES) {
        throw new RangeError(
          `Record of service "${record.name}" must fit into ${MAX_RECORD_BYTES} bytes: it has ${size}; split the service`,
        );
      }
      const connection = await session.connection();
      await this.#writes.run(async () => {
        await this.#writeNode(connection, registeredNode);
        this.#registeredNodes.set(keyOf(nodeRecord), registeredNode);
      });
      if (!this.#maintainedSessions.has(session)) void this.#maintainSession(session, connection);
    }
  }

  async renew(record: ServiceRecord, ttl: number): Promise<boolean> {
    for (const nodeRecord of byNode(record)) {
      const registeredNode = this.#registeredNodes.get(keyOf(nodeRecord));
      if (
        registeredNode === undefined || registeredNode.session !== this.#sessionsByTtl.get(ttl) ||
        registeredNode.text !== JSON.stringify(nodeRecord)
      ) {
        return false;
      }
      const { storedZnode } = await this.#locateNode(
        await registeredNode.session.connection(),
        nodeRecord,
      );
      if (storedZnode?.isOwn && storedZnode.text === registeredNode.text) continue;
      if (
        storedZnode !== undefined && storedZnode.text !== registeredNode.text && !this.#hasWarnedOfSharedId
      ) {
        this.#hasWarnedOfSharedId = true;
        this.#options.log.warn(SHARED_ID, { service: nodeRecord.name, id: nodeRecord.nodes[0]!.id });
      }
      return false;
    }
    return true;
  }

  async remove(record: ServiceRecord): Promise<void> {
    for (const nodeRecord of byNode(record)) {
      await this.#writes.run(async () => {
        const registeredNode = this.#registeredNodes.get(keyOf(nodeRecord));
        this.#registeredNodes.delete(keyOf(nodeRecord));
        const connection = await (registeredNode?.session.connection() ?? this.#options.connection());
        const { path, storedZnode } = await this.#locateNode(connection, nodeRecord);
        const { address } = nodeRecord.nodes[0]!;
        const storedRecord = tryParseRecord(storedZnode);
        if (
          storedRecord !== undefined && keyOf(storedRecord) === keyOf(nodeRecord) &&
          ["", storedRecord.nodes[0]!.address].includes(address)
        ) {
          await connection.remove(path, storedZnode!);
        }
      });
    }
  }

  /** Ends the sessions, which deletes their nodes. */
  async close(): Promise<void> {
    this.#closeController.abort();
    await Promise.all([...this.#sessionsByTtl.values()].map((session) => session.close()));
  }

  /**
   * Reconnects a session after each loss of its connection, and writes its nodes again. Waiting for the next renewal
   * would be too late, because the session may expire before that.
   */
  async #maintainSession(session: ZooKeeperSession, firstConnection: ZooKeeperConnection): Promise<void> {
    const { signal } = this.#closeController;
    this.#maintainedSessions.add(session);
    await untilLost(firstConnection);
    while (!signal.aborted) {
      try {
        await sleep(this.#options.ensemble.clock, RECONNECT_DELAY, { signal, background: true });
        const connection = await session.connection();
        await this.#writes.run(async () => {
          for (const registeredNode of this.#registeredNodes.values()) {
            if (registeredNode.session === session) await this.#writeNode(connection, registeredNode);
          }
        });
        await untilLost(connection);
      } catch {
        // Do not log here: the renewals fail too, and they log the error.
      }
    }
  }

  /**
   * Writes a node, and takes over its path if another session owns it. After a quick restart, the path still belongs to
   * the old session, and would be deleted when that session ends.
   */
  async #writeNode(connection: ZooKeeperConnection, { record, text }: RegisteredNode): Promise<void> {
    for (let attemptCount = 0; attemptCount < MAX_WRITE_ATTEMPTS; attemptCount++) {
      const { path, storedZnode } = await this.#locateNode(connection, record);
      if (storedZnode?.isOwn && storedZnode.text === text) return;
      if (await connection.putEphemeral(path, { text, replaces: storedZnode })) return;
    }
    throw new EngineError("refused", `another process keeps writing the node ${record.nodes[0]!.id}`, {
      engine: "ZooKeeper",
      servers: this.#options.ensemble.address.text,
    });
  }

  /** Returns the path to use for a node, and the current content of that path. */
  async #locateNode(
    connection: ZooKeeperConnection,
    record: ServiceRecord,
  ): Promise<{ readonly path: string; readonly storedZnode: Znode | undefined }> {
    const [plainPath, hashedPath] = pathsOfNode(this.#options.root, record);
    const [atPlainPath, atHashedPath] = await Promise.all([
      connection.get(plainPath),
      connection.get(hashedPath),
    ]);
    const recordAtPlainPath = tryParseRecord(atPlainPath);
    const isTaken = recordAtPlainPath !== undefined && keyOf(recordAtPlainPath) !== keyOf(record);
    return isTaken || atHashedPath !== undefined
      ? { path: hashedPath, storedZnode: atHashedPath }
      : { path: plainPath, storedZnode: atPlainPath };
  }
}

function untilLost({ lost }: ZooKeeperConnection): Promise<unknown> {
  return new Promise((resolve) =>
    lost.aborted ? resolve(undefined) : lost.addEventListener("abort", resolve)
  );
}

/**
 * Parses a stored record. Returns `undefined` for an invalid record without logging it, because the code that reads the
 * registry reports it.
 */
function tryParseRecord(znode: Znode | undefined): ServiceRecord | undefined {
  try {
    return znode && parseStored(znode.text);
  } catch {
    return undefined;
  }
}
