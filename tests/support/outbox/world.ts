/**
 * Processes on a virtual clock that share an outbox. Each has a broker that a test can make fail.
 *
 * @module
 */

import assert from "node:assert/strict";
import { connect, createService, jsonLogger, type Mesh, type MeshOptions, MuonError } from "../../../mod.ts";
import type { OutboxPublishOptions } from "../../../os/outbox/outbox.ts";
import type { Broker, Message } from "../../../runtime/broker/broker.ts";
import type { ScheduledMessages } from "../../../runtime/broker/internal/scheduled.ts";
import { outboxes } from "../../../runtime/events/outboxes.ts";
import type { AnyResource } from "../../../runtime/base/model/resource.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import { createVirtualSystem, inMemory, type VirtualClock } from "../../../testing.ts";
import { realLimit } from "../../../testing/conformance/real_time.ts";
import { SteppedClock } from "../stepped_time.ts";

/** A day in ms. */
export const DAY = 86_400_000;
/** The topic that has no subscriber at any broker. */
export const UNHEARD = "unheard";
/** How long `until` tries: with a server in real ms, otherwise in steps of the clock. */
const PATIENCE = { ms: realLimit(60_000), steps: 2_000 };

/** Where an outbox keeps its events, which are words. */
export interface Storage {
  /** What a process needs to find it. */
  readonly options?: MeshOptions;
  /** Whether the outbox learns of a commit only as time passes. */
  readonly polls?: boolean;
  open(mesh: Mesh): Promise<unknown>;
  write(mesh: Mesh, topic: string, word: string, options?: OutboxPublishOptions): Promise<unknown>;
  cancel(mesh: Mesh, topic: string, id: string): Promise<boolean>;
  /** Writes an event as d510b07 does. */
  putOld(id: string, header: string, body: string): Promise<unknown>;
  /** Returns the ids that d510b07 would publish. */
  old(): Promise<string[]>;
  /** Asks for another try of all events, as an operator would. */
  retryAll?(): Promise<unknown>;
  /** Waits for a round trip to the server, if there is one. */
  pause?(): Promise<unknown>;
}

/** Creates an empty storage. */
export type CreateStorage<S extends Storage = Storage> = (clock: VirtualClock) => S | Promise<S>;

/** Returns the error of a broker that is away. */
export const down = (): MuonError => new MuonError("unavailable", "the broker is down");

/** Returns the words "0", "1" and so on. */
export const numbers = (length: number): string[] => Array.from({ length }, (_, n) => `${n}`);

/** Returns what a broker throws for an event, or `undefined` if it accepts it. It may be a promise. */
export type Fails = (topic: string, word: string) => unknown;

function recordingBroker(address: string, { fails, clock }: { fails: Fails; clock: VirtualClock }) {
  const tried: { word: string; time: number }[] = [];
  const heard: string[] = [];
  const times: number[] = [];
  const messages: Message[] = [];
  const broker: Broker = {
    name: "redis",
    address,
    can: { ordered: true, durable: false, ack: false, replay: false, delay: false, wildcard: false },
    async publish(topic, message) {
      const word = JSON.parse(text(message.body));
      tried.push({ word, time: clock.wall() });
      const failure = await fails(topic, word);
      if (failure !== undefined) throw failure;
      heard.push(word);
      times.push(clock.wall());
      messages.push(message);
      return { id: message.id, accepted: topic === UNHEARD ? 0 : 1 };
    },
    subscribe: () => Promise.reject(new Error("This broker has no subscribers")),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
  return { broker, tried, heard, times, messages };
}

async function startService(options: Parameters<typeof createService>[0]): Promise<Mesh> {
  const service = createService(options);
  await service.start();
  return service;
}

/** Creates a storage without processes. */
export async function start<S extends Storage>(create: CreateStorage<S>) {
  const clock = new SteppedClock(Date.now());
  const storage = await create(clock);
  const meshes: Mesh[] = [];
  const lines: string[] = [];

  /** Advances a clock in steps until a condition holds. */
  async function until(holds: () => unknown, step = 100, on: VirtualClock = clock): Promise<void> {
    const end = Date.now() + PATIENCE.ms;
    for (let steps = 0; !await holds(); steps++) {
      assert.ok(storage.pause ? Date.now() < end : steps < PATIENCE.steps, `never true: ${holds}`);
      await on.advance(step);
      await storage.pause?.();
    }
  }

  /** Starts a process. `open`: what it does first, instead of opening the outbox. `service`: the name of its service. `storedId`: that of its broker. */
  async function process(
    address: string,
    fails: Fails = () => undefined,
    more: MeshOptions & {
      clock?: VirtualClock;
      open?(mesh: Mesh): unknown;
      service?: string;
      uses?: readonly AnyResource[];
      isOrdered?: boolean;
      storedId?: Broker["storedId"];
    } = {},
  ) {
    const { clock: own = clock, open = storage.open, service, storedId, isOrdered = true, ...options } = more;
    const { broker, ...records } = recordingBroker(address, { fails, clock });
    Object.assign(
      broker,
      { namespace: options.namespace, can: { ...broker.can, ordered: isOrdered } },
      storedId && { storedId },
    );
    const system = createVirtualSystem({ clock: own, seed: meshes.length + 1 });
    const log = jsonLogger((line) => lines.push(line));
    const all = { ...inMemory(), ...storage.options, broker, ...options, system, log };
    const uses = "events" in storage ? [storage.events as AnyResource] : [];
    const mesh = service === undefined
      ? await connect(all)
      : await startService({ uses, ...all, name: service });
    meshes.push(mesh);
    await open(mesh);
    return {
      ...records,
      broker,
      mesh,
      state: async () => (await mesh.use(outboxes).states())[0]!,
      later: () => mesh.use(outboxes).keepers[0]!.messages as ScheduledMessages,
      reassign: (from: string, to: string) => mesh.use(outboxes).reassign(from, to),
      write: (topic: string, word: string, options?: OutboxPublishOptions) =>
        storage.write(mesh, topic, word, options),
      cancel: (topic: string, id: string) => storage.cancel(mesh, topic, id),
      stop: () => mesh[Symbol.asyncDispose](),
    };
  }

  return {
    ...storage,
    clock,
    lines,
    until,
    process,
    /** Counts the lines of the log that match. */
    logged: (pattern: RegExp) => lines.filter((line) => pattern.test(line)).length,
    /** Leaves events of the topic "a" behind, in the lane of a broker. */
    async leave(address: string, words: readonly string[], options?: OutboxPublishOptions) {
      const writer = await process(address, down);
      for (const word of words) await writer.write("a", word, options);
      await writer.stop();
    },
    async [Symbol.asyncDispose]() {
      for (const mesh of meshes) {
        // A relay may be waiting for a broker that takes virtual time.
        let stopped = false;
        const stopping = Promise.resolve(mesh[Symbol.asyncDispose]()).finally(() => stopped = true);
        await Promise.all([stopping, storage.pause || until(() => stopped)]);
      }
    },
  };
}
