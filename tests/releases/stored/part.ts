/**
 * A part of a sample: one kind of stored data. One release writes it, and another checks it.
 *
 * @module
 */

import { z } from "zod";
import type { MeshOptions } from "../../../mod.ts";
import { DAY, type Release, type ReleaseName, RELEASES } from "./release.ts";

/** What users keep beside the data: tokens, secrets, cursors and positions. */
export type Kept = Readonly<Record<string, string | undefined>>;

/** One kind of stored data. Do not change what it writes once a fixture has it: add a part. */
export interface Part {
  /** The first release that has written it, or `next` if none has yet. */
  readonly since: ReleaseName | "next";
  /** The first release that no longer writes it. @default {none} */
  readonly before?: ReleaseName;
  write(muon: Release, options: MeshOptions): Promise<Kept>;
  /** Uses all that was written. In a store or an outbox, it needs the options of two days later. */
  check(muon: Release, options: MeshOptions, kept: Kept): Promise<void>;
}

/** A time that no fixture outlives, in ms. Servers expire entries by their own clock. */
export const LONG: number = 90 * 365 * DAY;

/** An event that JSON alone cannot carry. */
export interface Order {
  cents: number;
  at: Date;
}

/** The schema of an {@link Order}. */
export const Order: z.ZodType<Order, Order> = z.object({ cents: z.number(), at: z.date() });

/** Returns the same order for the same amount. */
export function order(cents: number): Order {
  return { cents, at: new Date(cents) };
}

/** Joins the parts that a release has written into one. They are written and checked in their order. */
export function joined(parts: readonly Part[], release: ReleaseName): Omit<Part, "since"> {
  const isReached = (name?: ReleaseName): boolean =>
    name !== undefined && RELEASES.indexOf(name) <= RELEASES.indexOf(release);
  const known = parts.filter(({ since, before }) =>
    since !== "next" && isReached(since) && !isReached(before)
  );
  return {
    async write(muon, options) {
      const kept = {};
      for (const part of known) Object.assign(kept, await part.write(muon, options));
      return kept;
    },
    async check(muon, options, kept) {
      for (const part of known) await part.check(muon, options, kept);
    },
  };
}
