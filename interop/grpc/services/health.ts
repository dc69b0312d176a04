/**
 * The {@link https://github.com/grpc/grpc/blob/master/doc/health-checking.md | gRPC health checking protocol}.
 *
 * @module
 */

import type { Handled } from "../../../runtime/base/model/definition.ts";
import type { Context } from "../../../runtime/base/model/context.ts";
import { valueText } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import { MessageType } from "../../protobuf/derived/message_type.ts";
import { enumType, SCALARS } from "../../protobuf/derived/scalars.ts";
import { standardDefinition } from "./standard_service.ts";

/** Options of {@link healthService}. */
export interface HealthOptions {
  /** The clock for the polling of `Watch`. */
  readonly clock: Clock;
  /** Returns the status of `Debug.Health`: `ok` while the process accepts calls. */
  health(): string;
  /** Resolves to whether the readiness checks pass. */
  isReady(): Promise<boolean>;
  /** The names of the services whose health callers may query. */
  readonly services: ReadonlySet<string>;
}

/** How often `Watch` checks for a change, in ms. A stop of the service is reported immediately. */
const WATCH_POLL_INTERVAL = 1_000;

const ServingStatus = enumType("grpc.health.v1.HealthCheckResponse.ServingStatus", [
  "UNKNOWN",
  "SERVING",
  "NOT_SERVING",
  "SERVICE_UNKNOWN",
]);
const input = new MessageType("grpc.health.v1.HealthCheckRequest")
  .define([{ number: 1, key: "service", type: SCALARS.string }]);
const output = new MessageType("grpc.health.v1.HealthCheckResponse")
  .define([{ number: 1, key: "status", type: ServingStatus }]);

const definition = standardDefinition(
  {
    name: "grpc/health/v1/health.proto",
    package: "grpc.health.v1",
    messages: [input, output],
    enums: [ServingStatus],
  },
  {
    handler: "Health",
    methods: [{ name: "Check", kind: "unary", input, output }, {
      name: "Watch",
      kind: "server",
      input,
      output,
    }],
  },
);

type Request = { readonly service?: string } | undefined;

/**
 * Creates `grpc.health.v1.Health`. The empty service name stands for the whole process. The names `liveness` and
 * `readiness` respond as `/healthz` and `/readyz` do, unless a service has that name.
 */
export function healthService({ clock, health, isReady, services }: HealthOptions): Handled {
  const statusOf = async (request: Request): Promise<string> => {
    const name = request?.service ?? "";
    if (name !== "" && name !== "readiness" && !services.has(name)) {
      return name === "liveness" ? "SERVING" : "SERVICE_UNKNOWN";
    }
    return health() === "ok" && await isReady() ? "SERVING" : "NOT_SERVING";
  };
  const implementation = {
    async Check(request: Request) {
      const status = await statusOf(request);
      if (status !== "SERVICE_UNKNOWN") return { status };
      throw ownError(
        "not_found",
        `This node does not serve ${valueText(request?.service).slice(0, 200)}; it serves ${
          [...services].join(", ")
        }`,
      );
    },
    async *Watch(request: Request, context: Context) {
      // The stream ends when the service stops. Otherwise it would delay the graceful shutdown.
      const signal = AbortSignal.any([context.signal, context.stopping]);
      let lastSentStatus: string | undefined;
      while (true) {
        const isLast = signal.aborted;
        const status = await statusOf(request);
        if (status !== lastSentStatus) yield { status };
        if (isLast) return;
        lastSentStatus = status;
        await sleep(clock, WATCH_POLL_INTERVAL, { signal, background: true }).catch(() => {});
      }
    },
  };
  return { definition, implementation };
}
