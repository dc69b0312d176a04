/**
 * The `sqlite` broker. It stores events in a file that the processes of one user share.
 *
 * @module
 */

import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import type { Registry } from "../../../runtime/registry/registry.ts";
import { importApart } from "../../../runtime/base/system/async_context.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import { fileInNamespace } from "../../../runtime/base/system/namespace.ts";
import type { Platform, System } from "../../../runtime/base/system/platform.ts";
import { registryDirectory } from "../../../runtime/base/system/registry_directory.ts";
import { BROKER_ABILITIES } from "../../../runtime/broker/rules.ts";
import type { Broker, DeadLetters, RetryPolicy } from "../../../runtime/broker/broker.ts";
import {
  checkLease,
  checkRetention,
  checkSequencePosition,
  createBroker,
  LEASE_FLAG,
  RETENTION_FLAG,
} from "../../../runtime/broker/create_broker.ts";
import { checkDefaultFile } from "../../../runtime/base/system/unshared_files.ts";
import { queuesOf } from "./backlog.ts";
import { EventsFile } from "./file.ts";
import { sqliteQueueRecords } from "./queue_records.ts";
import { sqliteSchedule } from "./delayed_events.ts";
import { SqliteDeadLetters } from "./dead_letters.ts";
import { subscribeInEventsFile } from "./member.ts";
import { storedIdOf } from "./origin.ts";

/** Options of {@link createSqliteBroker}. */
export interface SqliteBrokerOptions {
  /** Clock, random numbers and the platform. */
  readonly system: Pick<System, "clock" | "random" | "platform">;
  /** Path of the file. The file and its directory are created when they are first needed. */
  readonly path: string | (() => string);
  /** Puts the file into a subfolder with this name, inside the folder of `path`. @default {none} */
  readonly namespace?: string | undefined;
  /** Logs each dead letter, and errors of the file. @default {SILENT} */
  readonly log?: Logger;
  /**
   * How long the events of the broker's topics can be read, in ms. Events that a queue has not handled yet are kept
   * longer.
   *
   * @default {as stored with the topic, or 7 days}
   */
  readonly retention?: number | undefined;
  /** How long events stay reserved for a process that is stalled, in ms. @default {5000} */
  readonly lease?: number | undefined;
  /** Default retry policy of subscriptions. @default {STORED_RETRY} */
  readonly retry?: Partial<RetryPolicy>;
  /** Maximum size of a message, in bytes. @default {no limit} */
  readonly maxMessage?: number;
}

/** A broker that stores events in a file. */
export interface SqliteBroker extends Broker {
  /** The dead letters of all processes that use the file. */
  readonly deadLetters: DeadLetters;
}

/**
 * Creates a broker that stores events in an SQLite file, for the processes of one host.
 *
 * `publish` resolves when the event is on disk. A queue receives every event since its first subscription, including
 * events that are published while none of its consumers runs. Events with the same key are handled one after the other.
 * The file is opened at the first publication or subscription.
 *
 * @throws {MuonError} `unimplemented`, if the runtime has no SQLite.
 *
 * @example
 * ```ts
 * await using broker = createSqliteBroker({ system, path: "/var/lib/shop/events.db" });
 * await broker.subscribe("order.placed", ({ message }) => mail(message), { queue: "mailer" });
 * await broker.publish("order.placed", { id: "1", header: {}, body: utf8("{}") });
 * ```
 */
export function createSqliteBroker(options: SqliteBrokerOptions): SqliteBroker {
  return sqliteBrokerOf(options, () => false);
}

/** @param hasDefaultFile Returns whether the file is at its default location, because the user has not chosen one. */
function sqliteBrokerOf(options: SqliteBrokerOptions, hasDefaultFile: () => boolean): SqliteBroker {
  const { system, path: configuredPath, namespace, log = SILENT, retention, retry, maxMessage } = options;
  const { clock } = system;
  const lease = checkLease(options.lease);
  if (retention !== undefined) checkRetention(retention);
  const path = (): string =>
    fileInNamespace(
      namespace,
      typeof configuredPath === "string" ? configuredPath : configuredPath(),
      system.platform,
    );
  const onUse = (): void => {
    if (hasDefaultFile() && broker.isMultiHost) checkDefaultFile("broker", system.platform);
  };
  const file = new EventsFile({ system, path, log, retention, onUse });
  const deadLetters = new SqliteDeadLetters(file, clock);
  const broker = createBroker({
    name: "sqlite",
    can: BROKER_ABILITIES.sqlite!,
    namespace: options.namespace,
    get address(): string {
      return system.platform.files!.absolute?.(file.path) ?? file.path;
    },
    letters: deadLetters,
    schedule: sqliteSchedule(file, clock),
    publish: (topic, message, { signal, deduplicationId }) =>
      file.writeDurably(({ store }) => store.append({ topic, message, deduplicationId }, clock.wall()), {
        signal,
        topic,
        messages: [message],
      }),
    async publishAll(messages, { signal }) {
      const openedFile = await file.open();
      for (const { topic } of messages) file.retain(openedFile, topic, "publisher");
      return await file.writeDurably(
        ({ store }) => messages.map((message) => store.append(message, clock.wall())),
        { signal, messages: messages.map(({ message }) => message) },
      );
    },

    join(topic, options) {
      checkSequencePosition(options.from, "sqlite");
      return subscribeInEventsFile(file, { ...options, topic, lease, system, log });
    },

    ...sqliteQueueRecords(file),

    async *read(topic, { from = "first", follow = false, signal }) {
      checkSequencePosition(from, "sqlite");
      const openedFile = await file.open();
      if (follow) file.listen();
      let progress = {
        position: file.repairAndRead(() => openedFile.history.start(topic, from)),
        time: Infinity,
      };
      while (!signal.aborted) {
        const seenChangeCount = file.changeNotifier.count;
        if (!file.isCurrent(openedFile)) throw file.replacedError();
        const afterPosition = file.repairAndRead(() => openedFile.history.resume(topic, progress));
        const messages = file.repairAndRead(() => openedFile.history.read(topic, afterPosition));
        if (messages.length === 0 && !follow) return;
        const position = Number(messages.at(-1)?.position ?? afterPosition);
        progress = {
          position,
          time: messages.at(-1)?.time ??
            file.repairAndRead(() => openedFile.history.timeUpTo(topic, position)),
        };
        yield* messages;
        await (messages.length > 0
          ? file.nextTick()
          : file.changeNotifier.after(seenChangeCount, { signal }));
      }
    },

    storedId: () => storedIdOf(file),
    queues: () => queuesOf(file, clock.wall()),
    deleteQueue: (topic, queue) => file.writeDurably(({ store }) => store.deleteQueue(topic, queue)),
    async controlQueue(topic, queue) {
      const { controlSqliteQueue } = await importApart(() => import("./queue_control.ts"), clock);
      return await controlSqliteQueue(file, { topic, queue, clock });
    },

    async [Symbol.asyncDispose]() {
      await file[Symbol.asyncDispose]();
    },
  }, { system, log, retry, limits: { maxMessage } }) as SqliteBroker;
  return broker;
}

/** The plugin for `--broker sqlite`. The address is the path of the database file. */
export default definePlugin({
  kind: "broker",
  name: "sqlite",
  namespaces: true,
  flags: { broker_retention: RETENTION_FLAG, broker_lease: LEASE_FLAG },
  create: ({ address, namespace, options, system, log, limits, registry }) =>
    sqliteBrokerOf({
      namespace,
      system,
      log,
      // Compute the default path only when it is first needed: on Deno, reading the home directory needs a permission.
      path: address ?? (() => defaultEventsFilePath(system, registry)),
      maxMessage: limits.maxMessage,
      retention: options.broker_retention,
      lease: options.broker_lease,
    }, () => address === undefined && !hasChosenDirectory(registry, system.platform)),
});

/** Returns the path of the events file. If the user chose a registry directory, the file is inside that directory. */
function defaultEventsFilePath({ platform }: System, registry: Registry): string {
  return hasChosenDirectory(registry, platform)
    ? `${registry.address}/events/events.db`
    : `${platform.stateDirectory}/muon/events.db`;
}

function hasChosenDirectory({ name, address }: Registry, platform: Platform): boolean {
  return name === "file" && address !== undefined && !isDefaultRegistryDirectory(address, platform);
}

function isDefaultRegistryDirectory(directory: string, platform: Platform): boolean {
  try {
    return directory === registryDirectory(platform);
  } catch {
    return false; // No permission to read the temporary directory, so the registry is elsewhere.
  }
}
