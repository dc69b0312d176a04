/**
 * A context for tests that call a handler directly.
 *
 * @module
 */

import { uniqueIdOf } from "../runtime/broker/rules.ts";
import { ACCOUNT, type VerifiedAccount } from "../runtime/server/guard.ts";
import type { PublishOptions } from "../runtime/base/model/call.ts";
import { type Context, type Resource, Values } from "../runtime/base/model/context.ts";
import { DECLARED_ERROR_DETAIL } from "../runtime/base/model/declared_detail.ts";
import { MuonError } from "../runtime/base/model/errors.ts";
import { Metadata, type MetadataInit, withHeaders } from "../runtime/base/model/metadata.ts";
import { isOnlyBound } from "../runtime/base/model/resource.ts";
import { BEARER, tokenScheme } from "../runtime/config/token_scheme.ts";
import { TRACEPARENT } from "../runtime/base/model/trace.ts";
import { SILENT } from "../runtime/base/log/logger.ts";
import { checkOptionNames } from "../runtime/base/util/unknown_options.ts";
import { type FakeEvent, FakeEvents, type TopicOrName } from "./fake_events.ts";

/** Options of {@link fakeContext}. Any member of a `Context` that you pass replaces the fake's default for that member. */
export interface FakeContextOptions extends Partial<Omit<Context, "metadata">> {
  /** Metadata of the caller. @default {only a `traceparent`} */
  readonly metadata?: MetadataInit;
  /** The logged-in user, whom `accountOf` returns. Its scopes and claims are empty unless you set them. @default {none} */
  readonly account?: Pick<VerifiedAccount, "id"> & Partial<VerifiedAccount>;
  /** Resources, each with the value that `use` returns for it. @default {none} */
  readonly resources?: Iterable<readonly [Resource<unknown>, unknown]>;
}

/** A context that records what its handler does. */
export interface FakeContext extends Context {
  /**
   * The events that the handler has passed to `publish`, oldest first. Events that were canceled or replaced are left
   * out.
   */
  readonly published: readonly FakeEvent[];
  /** What the handler has set with `setHeader`, `setTrailer` and `setHttpStatus`. */
  readonly response: { readonly header: Metadata; readonly trailer: Metadata; readonly httpStatus?: number };
  /** The work that the handler has passed to `waitUntil`. */
  readonly background: readonly PromiseLike<unknown>[];
}

/** The default metadata. It contains a trace, because handlers may rely on having a trace in their metadata. */
const DEFAULT_TRACE_METADATA = { [TRACEPARENT]: `00-${"1".repeat(32)}-${"1".repeat(16)}-00` };

/**
 * Creates a handler context without a service. It has no deadline, is never aborted, and logs nothing. `client`,
 * `call`, `read` and `use` throw a `TypeError`, unless the options provide them. A resource that was created with
 * `bind` is built from this context.
 *
 * @example
 * ```ts
 * const ctx = fakeContext({ metadata: { tenant: "beta" }, resources: [[events, fakeOutbox()]] });
 * await new Orders().place({ item: "tea" }, ctx);
 * ctx.response.httpStatus; // 201
 * ```
 */
export function fakeContext(
  options: FakeContextOptions = {},
): FakeContext & { error(type: string, data?: unknown): MuonError } {
  checkOptionNames(options, {
    names: [
      "metadata",
      "account",
      "resources",
      "client",
      "call",
      "publish",
      "cancelEvent",
      "read",
      "use",
      "service",
      "endpoint",
      "eventId",
      "uniqueEventId",
      "eventAttempt",
      "eventKey",
      "eventHeaders",
      "eventTime",
      "signal",
      "stopping",
      "deadline",
      "remaining",
      "peer",
      "values",
      "log",
      "env",
      "waitUntil",
      "detach",
      "setHeader",
      "setHttpStatus",
      "setTrailer",
      "trail",
    ],
    of: "fakeContext",
    takesMore: true,
  });
  const { metadata, account, resources, ...members } = options;
  const { endpoint = "Test.Run", eventId } = options;
  const openedResources = new Map<Resource<unknown>, unknown>([[tokenScheme, BEARER], ...resources ?? []]);
  const events = new FakeEvents();
  const backgroundWork: PromiseLike<unknown>[] = [];
  const response: { header: Metadata; trailer: Metadata; httpStatus?: number } = {
    header: Metadata.EMPTY,
    trailer: Metadata.EMPTY,
  };
  const neverAborted = new AbortController().signal;
  const context: ReturnType<typeof fakeContext> = {
    published: events.published,
    response,
    background: backgroundWork,
    service: "test",
    endpoint,
    eventId,
    uniqueEventId: uniqueIdOf(endpoint, { id: eventId ?? "", header: {} }),
    signal: neverAborted,
    stopping: neverAborted,
    deadline: undefined,
    remaining: () => Infinity,
    metadata: Metadata.from(DEFAULT_TRACE_METADATA).with(metadata),
    peer: { address: "memory" },
    values: new Values(),
    log: SILENT,
    env: {},
    waitUntil: (work) => void backgroundWork.push(work),
    detach: () => ({ ...context, signal: neverAborted, deadline: undefined, remaining: () => Infinity }),
    setHeader: (header) => void (response.header = withHeaders(response.header, header)),
    setTrailer: (trailer) => void (response.trailer = response.trailer.with(trailer)),
    setHttpStatus: (status) => void (response.httpStatus = status),
    publish: (topic: TopicOrName, event: unknown, options?: PublishOptions) =>
      Promise.resolve({ id: events.add(topic, event, options), accepted: 1 }),
    cancelEvent: (topic, id) => Promise.resolve(events.cancel(topic, id)),
    // Use the status `unknown`, because the fake does not know the error's declaration, which would give its status.
    error: (type, data) =>
      new MuonError("unknown", type, { details: [{ type: DECLARED_ERROR_DETAIL, value: { type, data } }] }),
    client: () => throwMissingFake("ctx.client", "client"),
    call: () => throwMissingFake("ctx.call", "call"),
    read: () => throwMissingFake("ctx.read", "read"),
    use<T>(resource: Resource<T>): T {
      if (openedResources.has(resource)) return openedResources.get(resource) as T;
      if (isOnlyBound(resource)) return resource.bind!(undefined as T, context);
      return throwMissingFake(`the resource "${resource.name}"`, "resources");
    },
    ...members,
  };
  for (const name of inheritedNames(options)) {
    if (!["constructor", "metadata", "account", "resources"].includes(name)) {
      delegateMember(name, { from: context, to: options });
    }
  }
  if (account !== undefined) context.values.set(ACCOUNT, { scopes: [], claims: {}, ...account });
  return context;
}

/** Returns the names of the methods and getters that an object inherits from its classes. A spread would leave them out. */
function inheritedNames(object: object): readonly string[] {
  const prototype = Object.getPrototypeOf(object);
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return [];
  return [...Object.getOwnPropertyNames(prototype), ...inheritedNames(prototype)];
}

/**
 * Defines a property on `from` that delegates to the object `to`. The member must run on its original instance, which
 * has the private fields and the state that a test inspects.
 */
function delegateMember(name: string, { from, to }: { readonly from: object; readonly to: object }): void {
  Object.defineProperty(from, name, {
    configurable: true,
    enumerable: true,
    get() {
      const member = Reflect.get(to, name);
      return typeof member === "function" ? member.bind(to) : member;
    },
    set: (value) => Object.defineProperty(from, name, { value, writable: true }),
  });
}

function throwMissingFake(usedMember: string, option: keyof FakeContextOptions): never {
  const transactionHint = option === "resources"
    ? ". A transaction takes no fakes, and needs inMemory()"
    : "";
  throw new TypeError(
    `The handler uses ${usedMember}: provide it with fakeContext({ ${option} })${transactionHint}`,
  );
}
