/**
 * Does for the event of a write what `publish` does before it sends an event: it runs the interceptors, and checks the
 * schema. That happens at the write, because an interceptor may read the async context of the request.
 *
 * @module
 */

import { brokerOf } from "../../runtime/broker/routes.ts";
import { eventCredentials, hasCredentials } from "../../runtime/events/credentials.ts";
import {
  eventInvocation,
  initialMetadataOf,
  interceptEvent,
  type PreparedEvent,
} from "../../runtime/events/preparation.ts";
import { processOf } from "../../runtime/mesh/process.ts";
import { checkTopicName } from "../../runtime/base/model/definition.ts";
import { asProgramsFault } from "../../runtime/base/model/errors.ts";
import type { Handler, Invocation } from "../../runtime/base/model/interceptor.ts";
import type { ResourceContext } from "../../runtime/base/model/resource.ts";
import type { Parent } from "../../runtime/server/server_call.ts";
import { captureContext } from "../../runtime/base/system/async_context.ts";
import { uuid } from "../../runtime/base/system/entropy.ts";
import { isPromise } from "../../runtime/base/util/async.ts";
import type { CapturedEvent } from "./waiting_event.ts";

/** An event that can be encoded, or `undefined` if an interceptor has dropped it. */
export type CheckedEvent = CapturedEvent | undefined;

/** The topic and the metadata with which the last interceptor has passed an event on. */
type InterceptedEvent = Pick<Invocation, "endpoint" | "metadata">;

/** Who writes an event. */
export interface EventWriter {
  /** The context of the outbox. */
  readonly context: ResourceContext;
  /** The call whose handler writes the event. */
  readonly parent: Parent | undefined;
  /** Whether the write cannot wait, as in a transaction of SQLite. @default {false} */
  readonly isSynchronous?: boolean;
}

/**
 * Runs the interceptors for an event, and checks it against the schema of its topic. Returns a promise only if it has to
 * wait. A repeated call returns the first result, so that no interceptor changes an event twice.
 *
 * @throws {TypeError} If the topic's name is invalid, or a synchronous write would have to wait.
 * @throws {MuonError} `internal`, if the event does not match the schema.
 */
export function checkEvent(
  event: CapturedEvent,
  writer: EventWriter,
): CheckedEvent | Promise<CheckedEvent> {
  return (event.checked ??= { result: interceptAndCheck(event, writer) }).result;
}

function interceptAndCheck(
  event: CapturedEvent,
  writer: EventWriter,
): CheckedEvent | Promise<CheckedEvent> {
  const { topic, prepared } = event;
  const { context, context: { use }, parent } = writer;
  const { callInterceptors: interceptors = [] } = processOf(context);
  checkTopicName(topic?.name);
  const metadata = initialMetadataOf(event.options, parent);
  if (interceptors.length === 0) return check({ ...event, metadata }, writer);
  const id = event.options.id ?? uuid(context.system.entropy);
  const invocation = eventInvocation(topic.name, { metadata, parent, signal: parent?.signal, use });
  const interception = interceptUntilPassedOn(invocation, { id, prepared, context });
  const checkIntercepted = (result: InterceptedEvent | undefined): CheckedEvent | Promise<CheckedEvent> => {
    if (result === undefined) return undefined;
    checkTopicName(result.endpoint);
    // The caller's own token is usually verified by now, but a token that an interceptor has added is not.
    const hasNewToken = result.metadata.get("authorization") !== metadata.get("authorization");
    const interceptedEvent = {
      ...event,
      topic: { name: result.endpoint, schema: topic.schema },
      id,
      metadata: result.metadata,
    };
    const { isExternal } = prepared.settings;
    return !hasNewToken || writer.isSynchronous || isExternal || !hasCredentials(result.metadata)
      ? check(interceptedEvent, writer)
      : use(eventCredentials).seal(result.metadata, parent?.invocation)
        .then((sealed) => check({ ...interceptedEvent, sealed }, writer));
  };
  if (!isPromise(interception)) return checkIntercepted(interception);
  if (!writer.isSynchronous) return interception.then(checkIntercepted);
  throw cannotWaitError(
    interception,
    `One of the callInterceptors waits before it passes on the event for ${topic.name}`,
    '. Call next before the first await if call.kind is "event"',
  );
}

/**
 * Runs the interceptors for an event, until they have passed it on. Returns `undefined` if
 * they end without that, and so drop the event. Returns a promise only if an interceptor waits before either.
 */
function interceptUntilPassedOn(
  invocation: Invocation,
  { id, prepared, context }: {
    readonly id: string;
    readonly prepared: PreparedEvent;
    readonly context: ResourceContext;
  },
): InterceptedEvent | undefined | Promise<InterceptedEvent | undefined> {
  const { promise, resolve, reject } = Promise.withResolvers<InterceptedEvent | undefined>();
  let intercepted: InterceptedEvent | undefined;
  const store: Handler = ({ endpoint, metadata }) => {
    prepared.keep();
    resolve(intercepted ??= { endpoint, metadata });
    return Promise.resolve({ id, accepted: 1 });
  };
  const handle = interceptEvent(processOf(context).callInterceptors!, store, { invocation, prepared });
  // Keep a value that an interceptor enters in an `AsyncLocalStorage` from the code after the write.
  const result = captureContext(context.system.platform)(handle, invocation);
  if (!isPromise(result)) return intercepted;
  result.then(() => resolve(undefined), (error) => {
    if (intercepted === undefined) return reject(error);
    context.log.error("an interceptor has failed after it passed on the event of a write", {
      topic: invocation.endpoint,
      error,
    });
  });
  return intercepted ?? promise;
}

function check(
  event: CapturedEvent,
  { context, isSynchronous }: EventWriter,
): CapturedEvent | Promise<CapturedEvent> {
  const { topic: { name }, prepared, options } = event;
  let validation: Promise<unknown> | undefined;
  try {
    validation = prepared.check()?.catch(throwRefusal);
  } catch (error) {
    throwRefusal(error);
  }
  prepared.keep();
  if (isSynchronous) {
    if (validation === undefined) return event;
    throw cannotWaitError(validation, `The schema of ${name} is asynchronous`);
  }
  const { broker } = processOf(context);
  // Ignore a broker that cannot be reached: an outbox must take events during an outage.
  const abilities = options?.key === undefined || broker === undefined
    ? undefined
    : brokerOf(broker, name).learnAbilities?.().catch(() => {});
  return validation === undefined && abilities === undefined
    ? event
    : Promise.all([validation, abilities]).then(() => event);
}

function throwRefusal(error: unknown): never {
  throw asProgramsFault(error);
}

function cannotWaitError(abandoned: Promise<unknown>, cause: string, cure = ""): TypeError {
  abandoned.catch(() => {});
  return new TypeError(`${cause}, and a transaction of SQLite cannot wait for it${cure}`);
}
