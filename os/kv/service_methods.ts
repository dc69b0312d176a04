/**
 * The methods that expose a store to other muon processes. `muon.kv` and `muon.db` both have them.
 *
 * @module
 */

import type { Context, Resource } from "../../runtime/base/model/context.ts";
import { type EndpointDefinition, pascalCase } from "../../runtime/base/model/definition.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { ownError } from "../../runtime/base/model/own_errors.ts";
import { fromBase64, isBytes } from "../../runtime/base/util/bytes.ts";
import { checkAccess, checkedEvent, mayRead, readableChange } from "../auth/reserved_keys.ts";
import { missingAbilityError } from "../store/abilities.ts";
import { fenceConditionOf, fencesOf } from "../store/fence.ts";
import {
  bucketOf,
  type KvAbilities,
  type KvChange,
  type KvEntry,
  type KvRange,
  type KvStep,
  MAX_TTL,
} from "../store/kv.ts";
import type { Store } from "./stores.ts";

/** The interface `Kv`, as methods of a service. */
export interface StoreMethods {
  /** Returns the abilities of the store. */
  abilities(input: void, ctx: Context): Promise<KvAbilities>;
  /** Returns the entry with this key, or `undefined` if there is none. */
  get(
    input: { readonly key: string; readonly withExpiry?: boolean },
    ctx: Context,
  ): Promise<KvEntry | undefined>;
  /** Applies all steps atomically, or none of them. The locks that the call holds (its fences) are added as conditions. */
  commit(
    input: { readonly steps: readonly KvStep[] },
    ctx: Context,
  ): Promise<{ readonly revision?: number | undefined }>;
  /** Returns the entries with a prefix. */
  list(
    input: KvRange & { readonly prefix: string },
    ctx: Context,
  ): AsyncIterable<KvEntry>;
  /**
   * Reports the entries with a prefix, and then their changes. The entries of a `sync` may not fit into one message, so
   * each is sent before the `sync` as a `part`.
   */
  watch(
    input: { readonly prefix: string },
    ctx: Context,
  ): AsyncIterable<KvChange | { readonly type: "part"; readonly entry: KvEntry }>;
}

/** The kind of each endpoint of {@link StoreMethods}: a read, a write or a stream. */
export const STORE_ENDPOINTS = {
  abilities: "read",
  get: "read",
  commit: "write",
  list: "stream",
  watch: "stream",
} as const;

/**
 * Builds endpoint definitions from the kind of each method. All methods except writes are marked as idempotent, so they
 * may be retried.
 */
export function storeEndpointsOf(
  handler: string,
  members: Record<string, "read" | "write" | "stream">,
): EndpointDefinition[] {
  return Object.entries(members).map(([member, kind]) => ({
    name: `${handler}.${pascalCase(member)}`,
    member,
    kind: kind === "stream" ? "server" : "unary",
    idempotent: kind !== "write",
  }));
}

/** Implements {@link StoreMethods}. The bucket in a key chooses the store. For a commit, the first key decides. */
export function createStoreMethods<T extends { of(bucket: string): Store }>(
  stores: Resource<T>,
): StoreMethods {
  const storeOf = (ctx: Context, key: string) => ctx.use(stores).of(bucketOf(key));
  return {
    abilities: (_, ctx) => storeOf(ctx, "").use((kv) => Promise.resolve(kv.can), ctx),
    get(input, ctx) {
      const key = checkedKeyText("key", input?.key);
      checkAccess(ctx, "read", key);
      const withExpiry = input.withExpiry === true;
      return storeOf(ctx, key).use(
        (kv, options) =>
          kv.get(
            key,
            withExpiry ? { signal: options.signal, progressed: options.progressed, withExpiry } : options,
          ),
        ctx,
        `get ${bucketOf(key)}`,
      );
    },
    async commit(input, ctx) {
      if (!Array.isArray(input?.steps)) throw invalidInputError("steps must be an array");
      const steps: KvStep[] = [
        ...input.steps.map((step) => checkedStep(step, ctx)),
        ...fencesOf(ctx).map(fenceConditionOf),
      ];
      const key = steps[0]?.key ?? "";
      const revision = await storeOf(ctx, key).use(
        (kv, options) => {
          const { steps: maxSteps, maxValue } = kv.can;
          if (!kv.can.keepTtl && steps.some(({ keepTtl }) => keepTtl)) {
            throw new MuonError("unimplemented", `The store ${kv.name} cannot keep a ttl`, { id: "muon.kv" });
          }
          if (maxSteps === 1 && steps.length > 1) throw missingAbilityError(kv.name, "steps");
          if (steps.length <= maxSteps && steps.every(({ value }) => (value?.length ?? 0) <= maxValue)) {
            return kv
              .commit(steps, options);
          }
          throw invalidInputError(
            `A commit may have up to ${maxSteps} steps and fences, and a value up to ${maxValue} bytes`,
          );
        },
        ctx,
        `commit ${bucketOf(key)}`,
      );
      return { revision };
    },
    async *list(input, ctx) {
      const prefix = checkedKeyText("prefix", input?.prefix);
      const afterKey = input.after === undefined ? undefined : checkedKeyText("after", input.after);
      const beforeKey = input.before === undefined ? undefined : checkedKeyText("before", input.before);
      const { limit } = input;
      if (limit !== undefined && !(Number.isSafeInteger(limit) && limit >= 1)) {
        throw invalidInputError("limit must be a whole number from 1");
      }
      for await (
        const entry of storeOf(ctx, prefix).list(prefix, {
          after: afterKey,
          before: beforeKey,
          limit,
          call: ctx,
        })
      ) {
        if (mayRead(ctx, entry.key)) yield entry;
      }
    },
    async *watch(input, ctx) {
      const prefix = checkedKeyText("prefix", input?.prefix);
      // End the watch when the service stops, or the shutdown would wait for it.
      const signal = AbortSignal.any([ctx.signal, ctx.stopping]);
      for await (const change of (await storeOf(ctx, prefix).open()).watch(prefix, { signal })) {
        const visibleChange = readableChange(ctx, change);
        if (visibleChange?.type === "sync") {
          for (const entry of visibleChange.entries) yield { type: "part", entry };
          yield { type: "sync", entries: [] };
        } else if (visibleChange !== undefined) yield visibleChange;
      }
    },
  };
}

/** Validates the `revision` and `ttl` that another process has sent, and returns those that are set. */
export function checkedWriteOptions(
  { revision, ttl }: Pick<KvStep, "revision" | "ttl">,
): Pick<KvStep, "revision" | "ttl"> {
  if (revision !== undefined && !(Number.isSafeInteger(revision) && revision >= 0)) {
    throw invalidInputError("revision must be a whole number from 0");
  }
  if (ttl !== undefined && !(typeof ttl === "number" && ttl > 0 && ttl <= MAX_TTL)) {
    throw invalidInputError("ttl must be above 0 ms and at most 100 years");
  }
  return { ...(revision === undefined ? {} : { revision }), ...(ttl === undefined ? {} : { ttl }) };
}

/** Validates a step that another process has sent, and checks that the caller may perform it. */
export function checkedStep(step: KvStep, ctx: Context): KvStep {
  const key = checkedKeyText("key", step?.key);
  if (key === "") throw invalidInputError("key must not be empty");
  checkAccess(ctx, "write", key);
  return checkedEvent(ctx, {
    key,
    ...(step.value === undefined ? {} : { value: bytesOf(step.value) }),
    ...checkedWriteOptions(step),
    ...(step.keepTtl === true ? { keepTtl: true } : {}),
  });
}

function bytesOf(value: unknown): Uint8Array | null {
  if (value === null) return null;
  if (isBytes(value)) return value;
  try {
    if (typeof value === "string") return fromBase64(value);
  } catch {
    // Fall through to the error below, which says what is expected.
  }
  throw invalidInputError("value must be bytes, in JSON as base64");
}

/** Validates a key or a prefix that another process has sent. */
export function checkedKeyText(name: string, value: unknown): string {
  if (typeof value === "string" && value.length <= 1_024 && !/[\0\p{Cs}]/u.test(value)) return value;
  throw invalidInputError(`${name} must be a text of at most 1024 characters`);
}

/** Returns the error for an invalid input. */
export function invalidInputError(message: string): MuonError {
  return ownError("invalid_argument", message);
}
