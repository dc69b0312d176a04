/**
 * Go Micro's handler `event`, which publishes a request as an event. A webhook is thus stored and retried, even if
 * services restart meanwhile. Source: go-micro 1.18, `api/handler/event/event.go`.
 *
 * @module
 */

import { randomUUID } from "node:crypto";
import { UNKNOWN_ADDRESS } from "../../runtime/base/http/peer_address.ts";
import { type Mesh, MuonError } from "../../mod.ts";
import type { Clock } from "../../plugin.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { eventCredentials, isCredential } from "../../runtime/events/credentials.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import type { GatewayHandler } from "../routing/handler.ts";
import { checkAuditTopic, encodeEventAccount, publishAs } from "../access/publishing.ts";
import { goMicroServiceOf } from "./go_micro_paths.ts";
import { bodyText, forwardableHeadersOf, goMicroPairsOf } from "./go_micro_request.ts";

/** Options of {@link events}. */
export interface EventsOptions {
  /** Publishes the events. */
  readonly mesh: Pick<Mesh, "publish" | "use">;
  /** The clock for the events' timestamps. */
  readonly clock: Clock;
  /** Topics that requests may publish to, such as `user` or `webhooks.*`. */
  readonly topics: readonly string[];
  /** A prefix for the names of the topics. @default {""} */
  readonly namespace?: string | undefined;
}

/**
 * Publishes `POST /user/login` to the topic `user`, as the event `login`. Responds with 202 when the broker has accepted it.
 */
export function events(options: EventsOptions): GatewayHandler {
  checkOptionNames(options, { names: ["mesh", "clock", "topics", "namespace"], of: "events" });
  const { mesh, clock, topics, namespace = "" } = options;
  const mayPublish = (topic: string) =>
    topics.some((pattern) =>
      pattern === topic || pattern.endsWith("*") && topic.startsWith(pattern.slice(0, -1))
    );
  return async ({ request, path, query, body, admit }) => {
    const topic = goMicroServiceOf(path, namespace);
    if (request.method !== "POST" || !mayPublish(topic)) return undefined;
    const { without, added, account } = await admit(topic);
    checkAuditTopic(topic, account);
    const keepsCredentials = mesh.use(eventCredentials).keep;
    const isForwarded = ([name]: readonly [string, string]) => keepsCredentials || !isCredential(name);
    const headers = forwardableHeadersOf(request, [...without, "content-encoding"]).filter(isForwarded);
    const muonHeaders = Object.entries(added).filter(([name]) =>
      name.startsWith("muon-") && name !== UNKNOWN_ADDRESS
    );
    const queryPairs = query().filter(isForwarded);
    const event = {
      name: path.split("/").slice(/^\/v\d+\//.test(path) ? 3 : 2).join("."),
      id: randomUUID(),
      timestamp: Math.floor(clock.wall() / 1_000),
      header: goMicroPairsOf([...headers, ...muonHeaders]),
      data: bodyText(await body()),
      ...(queryPairs.length > 0 && { get: goMicroPairsOf(queryPairs) }),
    };
    const { id } = await publishAs(mesh, encodeEventAccount(account), { topic, event }).catch((cause) => {
      throw new MuonError("unavailable", "the event could not be published", { id: "muon.api", cause });
    });
    return {
      status: 202,
      headers: { "content-type": "application/json" },
      body: utf8(JSON.stringify({ id })),
    };
  };
}
