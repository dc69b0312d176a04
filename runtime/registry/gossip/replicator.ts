/**
 * Copies each member's records to all others.
 *
 * A member numbers the changes of its records, and gossips each one. Others apply a change only to the revision before
 * it, so they always hold a state that the owner really had. After a gap, or if a change is too large for a datagram,
 * they fetch a snapshot from the sender. The latest revision is also in the member's meta, which Go members forward,
 * too. That shows what is missing after a join, lost packets or a partition.
 *
 * @module
 */

import type { ServiceRecord } from "../../model/record/record.ts";
import type { Clock } from "../../system/clock.ts";
import type { PeerAddress } from "../../system/peers.ts";
import type { Random } from "../../system/random.ts";
import { keyOf } from "../registration.ts";
import { type Catalogue, RECORD_LIMITS } from "./catalogue.ts";
import {
  type Change,
  lendsPort,
  metaOf,
  pack,
  revisionOf,
  type Snapshot,
  unpack,
} from "./record_messages.ts";
import { isLive, type Member } from "./swim/members.ts";
import type { Swim } from "./swim/swim.ts";
import type { GossipPort } from "./wire/port.ts";

/** Options of {@link Replicator}. */
export interface ReplicatorOptions {
  /** This member. */
  readonly swim: Swim;
  /** The records. */
  readonly catalogue: Catalogue;
  /** Sends requests, and counts invalid responses. */
  readonly port: Pick<GossipPort, "capacity" | "request" | "reject">;
  /** Clock. */
  readonly clock: Clock;
  /** Random numbers. */
  readonly random: Random;
}

/** How long a change may be on its way before it is fetched, on average, in ms. */
const GRACE = 1_000;
/** Timeout of a fetch, in ms. */
const TIMEOUT = 3_000;
/** A fetch asks for this many members, and its response ends after this many bytes of records. */
const PAGE = { owners: 1_000, bytes: RECORD_LIMITS.member };
/** Largest JSON in a datagram and on a stream, in bytes. */
const MAX_JSON = { datagram: 65_536, stream: 3 * RECORD_LIMITS.member };
/** Most fetches at a time that follow a gap or a notice. */
const MAX_FETCHES = 16;
/** Bytes of a datagram that stay free for the owner's `alive` and a ping. */
const RESERVED = 300;

/** Keeps a catalogue up to date. */
export class Replicator {
  readonly #options: ReplicatorOptions;
  readonly #fetches = new Map<string, { revision: number; from: PeerAddress; done?: Promise<void> }>();
  #scheduled = false;

  constructor(options: ReplicatorOptions) {
    this.#options = options;
  }

  /** The fetches of changes that other members have announced. */
  get fetches(): readonly unknown[] {
    return [...this.#fetches.values()].map(({ done }) => done);
  }

  /**
   * Sets or deletes a record of this member. Resolves when some members have the change, or do not respond.
   *
   * @throws {RangeError} At once, if the records are too large.
   */
  publish(key: string, record: ServiceRecord | undefined): Promise<void> {
    const { swim, catalogue, port } = this.#options;
    const next = { owner: swim.self.name, revision: catalogue.get(swim.self.name).revision + 1 };
    const change: Change = record === undefined
      ? { type: "delete", ...next, key }
      : { type: "put", ...next, record };
    this.#apply(change);
    // A character has up to 3 bytes.
    const data = 3 * JSON.stringify(change).length > MAX_JSON.datagram ? undefined : pack(change);
    const fits = data !== undefined && data.length <= port.capacity - RESERVED;
    return swim.update(
      metaOf(next.revision, lendsPort(swim.self)),
      fits ? data : pack({ type: "notice", ...next }),
    );
  }

  /** Handles a user message of a datagram. Throws if it is invalid. */
  receive(data: Uint8Array, from: PeerAddress): void {
    const { swim, catalogue, port } = this.#options;
    const change = unpack(data, MAX_JSON.datagram);
    if (change === undefined || !("owner" in change) || !this.#isNew(change)) return;
    const { owner, revision } = change;
    if (change.type === "notice" || revision > catalogue.get(owner).revision + 1) {
      return this.#follow(change, from);
    }
    this.#apply(change);
    swim.spread(
      owner,
      data.length <= port.capacity - RESERVED ? data : pack({ type: "notice", owner, revision }),
    );
  }

  /** Responds to a user message on a stream. Throws if it is invalid. */
  respond(data: Uint8Array): Uint8Array | undefined {
    const request = unpack(data, MAX_JSON.stream);
    if (request?.type !== "fetch") return undefined;
    const snapshots: Snapshot[] = [];
    let bytes = 0;
    for (const { owner, revision } of request.known.slice(0, PAGE.owners)) {
      const { size, ...snapshot } = this.#options.catalogue.get(owner);
      if (snapshot.revision <= revision) continue;
      snapshots.push(snapshot);
      if ((bytes += size) >= PAGE.bytes) break;
    }
    return pack({ type: "snapshots", snapshots });
  }

  /** Call this when a member has joined or changed. Fetches what is still missing a moment later. */
  check(): void {
    const { swim, clock, random } = this.#options;
    if (this.#scheduled) return;
    this.#scheduled = true;
    clock.after(GRACE * (0.5 + random.next()), async () => {
      await this.repair();
      this.#scheduled = false;
      if (swim.members.ring.some((member) => this.#isAhead(member))) this.check();
    });
  }

  /**
   * Fetches missing records, page by page, until none is missing or a round brings nothing.
   *
   * @param source A member that has just responded. @default {a random one}
   */
  async repair(source?: PeerAddress): Promise<void> {
    const { members } = this.#options.swim;
    while (true) {
      const ahead = members.pick(PAGE.owners, (member) => this.#isAhead(member)).map(({ info }) => info);
      if (ahead.length === 0) return;
      const owners = ahead.map(({ name }) => name);
      // Ask the owner last, so that not everyone asks it at once.
      const any = source ?? members.pick(1, (it) => isLive(it) && revisionOf(it.info) !== undefined)[0]!.info;
      if (!await this.#fetch(owners, any) && !await this.#fetch(owners, ahead[0]!)) return;
    }
  }

  #isAhead(member: Member): boolean {
    return isLive(member) &&
      (revisionOf(member.info) ?? 0) > this.#options.catalogue.get(member.info.name).revision;
  }

  #isNew({ owner, revision }: Change | Snapshot): boolean {
    const member = this.#options.swim.members.get(owner);
    return member !== undefined && isLive(member) && revision > this.#options.catalogue.get(owner).revision;
  }

  #apply(change: Change & { type: "put" | "delete" }): void {
    const { catalogue } = this.#options;
    const key = change.type === "put" ? keyOf(change.record) : change.key;
    const records = catalogue.get(change.owner).records.filter((record) => keyOf(record) !== key);
    catalogue.set({ ...change, records: change.type === "put" ? [...records, change.record] : records });
  }

  /** Fetches a change from its sender, and then announces it. So no member serves more than those it gossips to. */
  #follow({ owner, revision }: Change, from: PeerAddress): void {
    const { swim, catalogue } = this.#options;
    const running = this.#fetches.get(owner);
    if (running !== undefined && revision > running.revision) Object.assign(running, { revision, from });
    if (running !== undefined || this.#fetches.size >= MAX_FETCHES) return;
    const wanted = this.#fetches.set(owner, { revision, from }).get(owner)!;
    wanted.done = (async () => {
      while (catalogue.get(owner).revision < wanted.revision && await this.#fetch([owner], wanted.from)) {
        swim.spread(owner, pack({ type: "notice", owner, revision: catalogue.get(owner).revision }));
      }
      this.#fetches.delete(owner);
    })();
  }

  /** Returns whether the response had something new. */
  async #fetch(owners: readonly string[], from: PeerAddress): Promise<boolean> {
    const { catalogue, port } = this.#options;
    const known = owners.map((owner) => ({ owner, revision: catalogue.get(owner).revision }));
    const reply = await port.request({ type: "user", data: pack({ type: "fetch", known }) }, from, TIMEOUT);
    try {
      const response = reply.type === "user" ? unpack(reply.data, MAX_JSON.stream) : undefined;
      for (const snapshot of response?.type === "snapshots" ? response.snapshots : []) {
        if (this.#isNew(snapshot)) catalogue.set(snapshot);
      }
    } catch (error) {
      port.reject(error, from);
    }
    return known.some(({ owner, revision }) => catalogue.get(owner).revision > revision);
  }
}
