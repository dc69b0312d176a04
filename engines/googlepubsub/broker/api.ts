/**
 * Calls of the Pub/Sub API, through the low-level clients of `@google-cloud/pubsub`.
 *
 * @module
 */

import type * as Package from "@google-cloud/pubsub";
import { EngineError, type EngineFailure } from "../../../runtime/base/system/server_errors.ts";
import type { Environment } from "../../../runtime/base/system/secret_files.ts";
import { throttleReload } from "../../shared/rotation.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { loadPackage, rethrow } from "../../../runtime/base/system/packages.ts";
import { StartError } from "../../../runtime/base/system/start_error.ts";
import type { PubSubAddress } from "./address.ts";
import { PubSubClients } from "./clients.ts";

/** How long a call may take, in ms. */
export const PUBSUB_CALL_TIMEOUT = 10_000;
/** Status codes of gRPC. */
export const GRPC_CODES = { canceled: 1, invalid: 3, deadline: 4, missing: 5, exists: 6, denied: 7 } as const;
const FAILURE_BY_GRPC_CODE: Readonly<Record<number, EngineFailure>> = {
  3: "refused",
  5: "refused",
  6: "refused",
  7: "denied",
  8: "full",
  9: "refused",
  12: "refused",
  16: "login",
};

/** A message in the format in which it is sent to Pub/Sub. */
export interface OutgoingPubSubMessage {
  /** The body. */
  readonly data: Uint8Array;
  /** The headers. */
  readonly attributes: Readonly<Record<string, string>>;
  /** The event's key, or `""` if the event has no key. */
  readonly orderingKey: string;
}

/** One delivery of a message, as a pull returns it. */
export interface PulledMessage {
  /** Identifies this delivery. */
  readonly ackId: string;
  /**
   * The number of this delivery, from 1. It is 0 if the subscription has no working dead-letter policy, because Pub/Sub
   * then does not count deliveries.
   */
  readonly deliveryAttempt: number;
  /** The message, with its id and its publish time. */
  readonly message: OutgoingPubSubMessage & {
    readonly messageId: string;
    readonly publishTime: { readonly seconds: string | number; readonly nanos: number };
  };
}

/** The settings of a Pub/Sub subscription. */
export type Subscription = Package.protos.google.pubsub.v1.ISubscription;

/** The calls that muon makes, and the permissions that each needs. */
const PERMISSIONS_BY_METHOD = {
  createTopic: "pubsub.topics.create",
  publish: "pubsub.topics.publish",
  createSubscription: "pubsub.subscriptions.create and pubsub.topics.attachSubscription",
  getSubscription: "pubsub.subscriptions.get",
  deleteSubscription: "pubsub.subscriptions.delete",
  pull: "pubsub.subscriptions.consume",
  acknowledge: "pubsub.subscriptions.consume",
  modifyAckDeadline: "pubsub.subscriptions.consume",
} as const;

type ApiMethod = keyof typeof PERMISSIONS_BY_METHOD;

/** The error of a failed call to the Pub/Sub API. */
export class PubSubError extends EngineError {
  /** The gRPC status code of the failed call. */
  readonly grpc: number;

  constructor(
    failure: EngineFailure,
    reason: string,
    details: { readonly servers: string; readonly grpc: number },
  ) {
    super(failure, reason, { engine: "PubSub", servers: details.servers });
    this.grpc = details.grpc;
  }
}

/**
 * Returns a `catch` handler that turns errors with the given gRPC status codes into `undefined`, and rethrows all other
 * errors.
 */
export function ignoreGrpcCodes(...codes: readonly number[]): (error: unknown) => undefined {
  return (error) => {
    if (!(error instanceof PubSubError && codes.includes(error.grpc))) throw error;
    return undefined;
  };
}

/** Returns when a message was published, in ms since the epoch. */
export function publishTimeOf({ message: { publishTime } }: PulledMessage): number {
  return Number(publishTime.seconds) * 1_000 + Math.floor(publishTime.nanos / 1e6);
}

/** A client for the Pub/Sub API of one project. */
export class PubSubApi implements AsyncDisposable {
  /** Whether the server is an emulator. */
  readonly emulated: boolean;
  /** The endpoint and the project, as text for error messages. */
  readonly text: string;
  readonly #projectPath: string;
  readonly #clients: PubSubClients;
  readonly #renewClients: () => Promise<unknown> | undefined;

  /**
   * Loads the package, and finds the project and the credentials.
   *
   * @throws {StartError} If the package, the project or the credentials are missing.
   */
  static async open(
    { project, endpoint }: PubSubAddress,
    { clock, platform }: { readonly clock: Clock; readonly platform: Environment },
  ): Promise<PubSubApi> {
    const { PubSub, v1 } = await loadPackage<typeof Package>("@google-cloud/pubsub", {
      neededBy: "Google Cloud Pub/Sub",
      load: async () => {
        try {
          return await import("@google-cloud/pubsub");
        } catch (error) {
          rethrow(error);
        }
      },
    });
    try {
      const client = new PubSub({
        ...project && { projectId: project },
        ...endpoint && { apiEndpoint: endpoint },
      });
      // Use the configuration of the high-level client, which respects `PUBSUB_EMULATOR_HOST`. Turn `fallback` off,
      // because a global variable of Deno would make the clients choose HTTP/1.
      const config = { ...await client.getClientConfig(), fallback: false } as never;
      if (client.projectId === "") throw new Error("no project is set");
      return new PubSubApi(client, await PubSubClients.open({ v1, config, platform }), clock);
    } catch (cause) {
      throw new StartError(
        `Google Cloud Pub/Sub needs a project (--broker_address) and credentials (GOOGLE_APPLICATION_CREDENTIALS): ${
          messageOf(cause)
        }`,
        { cause },
      );
    }
  }

  constructor(client: Package.PubSub, clients: PubSubClients, clock: Clock) {
    const { servicePath = "pubsub.googleapis.com", port = 443 } = client.options;
    this.emulated = client.isEmulator;
    this.text = `${servicePath}:${port}/${client.projectId}`;
    this.#projectPath = `projects/${client.projectId}`;
    this.#clients = clients;
    this.#renewClients = throttleReload(() => clients.renew(), clock);
  }

  /** Returns the full name of a topic. */
  topic(id: string): string {
    return `${this.#projectPath}/topics/${id}`;
  }

  /** Returns the full name of a subscription. */
  subscription(id: string): string {
    return `${this.#projectPath}/subscriptions/${id}`;
  }

  /**
   * Makes one API call, without the package's automatic retries. Aborting the signal cancels the call.
   *
   * @throws {PubSubError} If the call fails.
   */
  async call<T>(
    method: ApiMethod,
    request: Readonly<Record<string, unknown>>,
    { timeout = PUBSUB_CALL_TIMEOUT, signal }: {
      readonly timeout?: number;
      readonly signal?: AbortSignal | undefined;
    } = {},
  ): Promise<T> {
    await this.#renewClients();
    const { publisher, subscriber } = this.#clients.current;
    const client = method === "createTopic" || method === "publish" ? publisher : subscriber;
    const field = ["name", "subscription", "topic"].find((field) => field in request)!;
    const resource = request[field] as string;
    // Use `innerApiCalls`, because only these calls can be canceled. Unlike the public methods, they do not add the
    // header by which Google routes a call, so add it here.
    const otherArgs = { headers: { "x-goog-request-params": `${field}=${encodeURIComponent(resource)}` } };
    let pendingCall: Promise<[T]> & { cancel(): void };
    const cancelCall = (): void => pendingCall.cancel();
    try {
      signal?.throwIfAborted();
      pendingCall = client.innerApiCalls[method]!(request, { timeout, retry: null, otherArgs });
      signal?.addEventListener("abort", cancelCall);
      return (await pendingCall)[0];
    } catch (error) {
      const { code: grpc = 2, details } = error as { readonly code?: number; readonly details?: string };
      const failureKind = FAILURE_BY_GRPC_CODE[grpc] ?? (method === "publish" ? "unknown" : "unreachable");
      const reason = `${method} failed for ${resource.slice(this.#projectPath.length + 1)}: ${
        details || messageOf(error)
      }`;
      const advice = failureKind === "denied" ? ` (grant the account ${PERMISSIONS_BY_METHOD[method]})` : "";
      throw new PubSubError(failureKind, reason + advice, { servers: this.text, grpc });
    } finally {
      signal?.removeEventListener("abort", cancelCall);
    }
  }

  /** Pulls up to `count` messages. `wait` is how long to wait for the first message, in ms. */
  async pull(
    id: string,
    count: number,
    { wait, signal }: { readonly wait: number; readonly signal?: AbortSignal },
  ): Promise<readonly PulledMessage[]> {
    const request = {
      subscription: this.subscription(id),
      maxMessages: count,
      returnImmediately: wait === 0,
    };
    // Treat a canceled call like a timeout: if the server notices the deadline before the client does, it reports the
    // call as canceled.
    const response = await this.call<{ receivedMessages: PulledMessage[] }>("pull", request, {
      timeout: wait || PUBSUB_CALL_TIMEOUT,
      signal,
    }).catch(wait === 0 ? rethrow : ignoreGrpcCodes(GRPC_CODES.deadline, GRPC_CODES.canceled));
    return response?.receivedMessages ?? [];
  }

  /**
   * Pulls the messages that are available at this moment. The pull waits briefly, because Google's service may respond
   * to an immediate pull with no messages although it has some.
   */
  pullPresent(id: string, count: number): Promise<readonly PulledMessage[]> {
    return this.pull(id, count, { wait: this.emulated ? 0 : 2_000 });
  }

  /**
   * Acknowledges deliveries. With `seconds`, it sets their acknowledgement deadline instead, so that the messages are
   * redelivered after that time.
   */
  async settle(id: string, allAckIds: readonly string[], seconds?: number): Promise<void> {
    const subscription = this.subscription(id);
    // Send the ids in batches, because a request may have at most 512 kB.
    for (let start = 0; start < allAckIds.length; start += 1_000) {
      const ackIds = allAckIds.slice(start, start + 1_000);
      if (seconds === undefined) await this.call("acknowledge", { subscription, ackIds });
      else await this.call("modifyAckDeadline", { subscription, ackIds, ackDeadlineSeconds: seconds });
    }
  }

  /** Creates a topic unless it exists. */
  async createTopic(id: string): Promise<void> {
    await this.call("createTopic", { name: this.topic(id) }).catch(ignoreGrpcCodes(GRPC_CODES.exists));
  }

  /** Returns a subscription, or `undefined` if it does not exist. */
  find(id: string): Promise<Subscription | undefined> {
    return this.call<Subscription>("getSubscription", { subscription: this.subscription(id) })
      .catch(ignoreGrpcCodes(GRPC_CODES.missing));
  }

  /**
   * Creates a subscription unless it exists, and creates its topic too if the topic is missing. By default, the
   * subscription never expires.
   */
  async subscribe(id: string, topic: string, settings: Subscription): Promise<void> {
    const request = {
      name: this.subscription(id),
      topic: this.topic(topic),
      expirationPolicy: {},
      ...settings,
    };
    const createSubscription = (): Promise<boolean> =>
      this.call("createSubscription", request).catch(ignoreGrpcCodes(GRPC_CODES.exists)).then(() => true);
    if (await createSubscription().catch(ignoreGrpcCodes(GRPC_CODES.missing))) return;
    await this.createTopic(topic);
    await createSubscription();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#clients[Symbol.asyncDispose]();
  }
}
