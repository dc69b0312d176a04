/**
 * The subscriptions that services on the edge have signed.
 *
 * An idle service renews no record, and does not notice that a registry has lost it. So the store remembers each one, and
 * one whose record is missing is asked to register again.
 *
 * @module
 */

import { type Announcement, announcementIn, verified } from "../../runtime/edge/push_wire.ts";
import type { ServiceRecord } from "../../runtime/model/record/record.ts";
import type { ResourceContext } from "../../runtime/model/resource.ts";
import { type EdgeKey, PROOF_AGE } from "../../runtime/system/edge_key.ts";
import { kv } from "../kv/bucket.ts";
import { fields, PAIRS } from "../service/fields.ts";

const DAY = 86_400_000;
/** How long a service is remembered after its record has expired, in ms. */
const REMEMBERED = 30 * DAY;
/** How long a service stays in its queues without a record, in ms. */
export const LINGER = 60_000;
/** Time between two requests to register again, in ms. It doubles up to the longest. */
const WAKE = { first: 1_000, longest: 60_000 };

type Signed = Readonly<Record<string, string>>;

const remembered = kv("muon.event.edge", fields<{ readonly metadata: Signed }>({ metadata: PAIRS }));

/** A service at one address. */
export interface EdgeEntry {
  /** Its latest announcement. */
  readonly announcement: Announcement;
  /** When the registry last had its record, on the steady clock. */
  readonly listed: number;
}

interface Entry extends EdgeEntry {
  announcement: Announcement;
  signed: Signed;
  listed: number;
  /** What the store has. */
  stored?: Announcement;
  wake?: { readonly at: number; readonly pause: number } | undefined;
}

/** Collects announcements from records and from the store. */
export class EdgeDirectory {
  readonly #context: ResourceContext;
  readonly #key: EdgeKey;
  readonly #entries = new Map<string, Entry>();
  /** The announcements in the registry by service, with what they say if they are valid. */
  readonly #listed = new Map<
    string,
    readonly Promise<{ announcement: Announcement; signed: Signed } | undefined>[]
  >();
  #loaded = false;
  #storeFails = false;

  constructor(context: ResourceContext, key: EdgeKey) {
    this.#context = context;
    this.#key = key;
  }

  /** Takes the current records of a service. Returns whether they, or the earlier ones, announce anything. */
  changed(service: string, records: readonly ServiceRecord[]): boolean {
    const all = announcementsOf(records).map(async (signed) => {
      const announcement = await this.#read(signed);
      if (announcement?.service === service) return { announcement, signed };
      this.#context.log.error(
        "a record on the edge gets no events: it is not signed with this MUON_EDGE_SECRET",
        { service },
      );
      return undefined;
    });
    return all.length === 0 ? this.#listed.delete(service) : Boolean(this.#listed.set(service, all));
  }

  /** Returns the services, the latest announcement first, and those that should be asked to register now. */
  async look(): Promise<
    { readonly entries: readonly EdgeEntry[]; readonly missing: readonly Announcement[] }
  > {
    const { clock } = this.#context.system;
    const found = await Promise.all([...this.#listed.values()].flat());
    const now = clock.now();
    for (const one of found) {
      if (one !== undefined && clock.wall() < one.announcement.until + PROOF_AGE) {
        this.#add(one.announcement, one.signed).listed = now;
      }
    }
    const missing: Announcement[] = [];
    for (const [name, entry] of this.#entries) {
      const { announcement, wake = { at: now, pause: WAKE.first } } = entry;
      if (clock.wall() > announcement.until + REMEMBERED) this.#entries.delete(name);
      else if (entry.listed === now || announcement.subscriptions.length === 0) entry.wake = undefined;
      else if (now >= wake.at) {
        entry.wake = { at: now + wake.pause, pause: Math.min(2 * wake.pause, WAKE.longest) };
        missing.push(announcement);
      }
    }
    return {
      entries: [...this.#entries.values()].sort((a, b) => b.announcement.time - a.announcement.time),
      missing,
    };
  }

  /** Reads the store once, and writes what has changed. A failure is logged, and the next call tries again. */
  async remember(): Promise<void> {
    const { use, log, system: { clock } } = this.#context;
    try {
      const bucket = use(remembered);
      for await (const { value: { metadata } } of this.#loaded ? [] : bucket.list()) {
        const announcement = await this.#read(metadata);
        if (announcement !== undefined) this.#add(announcement, metadata).stored = announcement;
      }
      this.#loaded = true;
      for (const [name, entry] of this.#entries) {
        const { announcement, stored, signed } = entry;
        // Each new isolate signs anew.
        const isSame = stored !== undefined && announcement.time - stored.time < DAY &&
          JSON.stringify(stored.subscriptions) === JSON.stringify(announcement.subscriptions);
        if (isSame || (stored === undefined && announcement.subscriptions.length === 0)) continue;
        await bucket.set(name, { metadata: signed }, {
          ttl: Math.max(1, Math.ceil(announcement.until + REMEMBERED - clock.wall())),
        });
        entry.stored = announcement;
      }
      this.#storeFails = false;
    } catch (error) {
      if (!this.#storeFails) log.warn("the store does not keep the subscriptions of the edge", { error });
      this.#storeFails = true;
    }
  }

  #add(announcement: Announcement, signed: Signed): Entry {
    const name = `${announcement.service}/${announcement.address}`;
    const entry = this.#entries.get(name) ?? { announcement, signed, listed: -Infinity };
    if (announcement.time >= entry.announcement.time) Object.assign(entry, { announcement, signed });
    this.#entries.set(name, entry);
    return entry;
  }

  async #read(signed: Signed): Promise<Announcement | undefined> {
    const announcement = await verified(signed, this.#key);
    return announcement?.namespace === (this.#context.namespace ?? "") ? announcement : undefined;
  }
}

/** Returns the announcements of some records, unchecked. */
export function announcementsOf(records: readonly ServiceRecord[]): readonly Signed[] {
  return records.flatMap(({ nodes }) => nodes).map(({ metadata }) => announcementIn(metadata)).filter((
    signed,
  ) => signed !== undefined);
}
