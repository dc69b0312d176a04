/**
 * Implements the paths `/registry` and `/broker` of Go Micro's sidecar, for programs that were written for that
 * sidecar. Source: micro/micro at 688a7fc0, `internal/handler/registry.go` and `broker.go`.
 *
 * @module
 */

import { randomUUID } from "node:crypto";
import { parseValue } from "../../../runtime/config/values.ts";
import {
  ACCOUNT_HEADER,
  eventCredentials,
  hasCredentials,
  isCredential,
} from "../../../runtime/events/credentials.ts";
import type { CommandService } from "../../process/command_line.ts";
import { type Broker, Metadata, MuonError, type Registry } from "../../../plugin.ts";
import { LIMITS } from "../../../runtime/base/model/policy.ts";
import { restErrorJson } from "../../../web/rest/errors.ts";
import { JSON_CODEC } from "../../../web/rest/json.ts";
import type { BareAnswer, MessageSocket } from "../../../runtime/base/http/host.ts";
import { isTransport } from "../../../runtime/transport/http_calls.ts";
import { readBody } from "../../../runtime/base/http/body.ts";
import { toBase64, utf8 } from "../../../runtime/base/util/bytes.ts";
import { SocketInbox } from "../../../web/calls/socket_inbox.ts";
import type { EventPublisher } from "../../cli/command.ts";
import { checkedRecord } from "../../cli/record.ts";
import { allServices, findService } from "../../cli/services.ts";
import { forwardableHeadersOf } from "../../../web/handlers/go_micro_request.ts";
import { redactedError } from "../../../runtime/base/model/outside_error.ts";
import { metadataToPublish } from "../../../web/access/publishing.ts";

const READ_BODY_OPTIONS = { limit: LIMITS.maxMessage, what: "input", id: "muon.sidecar" } as const;
const EMPTY_RESPONSE: BareAnswer = { status: 200, headers: {}, body: null };
/** The most bytes that may be buffered in each direction of a socket. Beyond that, the socket is closed. */
const MAX_BUFFERED = 4 * LIMITS.maxMessage;

interface RegistryQuery {
  readonly registry: Registry;
  readonly query: URLSearchParams;
}

interface BrokerQuery {
  readonly broker: Broker;
  readonly query: URLSearchParams;
  readonly publisher: EventPublisher | undefined;
}

/** Serves `GET /registry[?service=NAME]`, `POST /registry?ttl=30s` and `DELETE /registry`. */
export async function serveRegistryRequest(
  request: Request,
  { registry, query }: RegistryQuery,
): Promise<BareAnswer> {
  if (request.method === "GET") {
    const serviceName = query.get("service");
    const records = serviceName === null
      ? (await allServices(registry)).flatMap(({ records }) => records)
      : await findService(registry, serviceName);
    return { status: 200, headers: { "content-type": "application/json" }, body: JSON.stringify(records) };
  }
  const record = checkedRecord(JSON_CODEC.decode(await readBody(request, READ_BODY_OPTIONS)));
  const ttl = query.get("ttl");
  if (request.method === "DELETE") await registry.deregister(record);
  else if (ttl === null) {
    throw new TypeError("A record needs a time to live: POST /registry?ttl=30s, and repeat it in time");
  } else {await registry.register(record, {
      ttl: parseValue("duration", [ttl], "ttl") as number,
      detached: true,
    });}
  return EMPTY_RESPONSE;
}

/** Sends changes of the registry as `{"Action","Service"}`, starting with a `create` for each record. */
export function serveRegistrySocket(socket: MessageSocket, { registry, query }: RegistryQuery): void {
  const closeController = new AbortController();
  socket.listen({ message() {}, drain() {}, close: () => closeController.abort() });
  closeAfter(socket, async () => {
    let isSynced = false;
    for await (
      const event of registry.watch({
        service: query.get("service") ?? undefined,
        signal: closeController.signal,
      })
    ) {
      if (event.type !== "sync") sendToSocket(socket, { Action: event.type, Service: event.service });
      else if (isSynced) throw new MuonError("aborted", "changes of the registry were missed: connect again");
      else for (const record of event.services) sendToSocket(socket, { Action: "create", Service: record });
      isSynced = true;
    }
  });
}

/**
 * Serves `POST /broker?topic=NAME`. Publishes the body unchanged, with the request's headers except for credentials and
 * those listed in `without`.
 */
export async function publishRaw(
  request: Request,
  { service, query, publisher, without }: Omit<BrokerQuery, "broker"> & {
    readonly service: CommandService;
    readonly without: readonly string[];
  },
): Promise<BareAnswer> {
  const topic = topicOf(query);
  publisher?.checkMayPublish(topic);
  const requestMetadata = Metadata.from(
    forwardableHeadersOf(request, without).filter(([name]) => name === "content-type" || !isTransport(name)),
  );
  const body = await readBody(request, READ_BODY_OPTIONS);
  const publishedMetadata = await metadataToPublish(service, requestMetadata, publisher?.account);
  const { metadata, account } = publisher?.account === undefined && hasCredentials(publishedMetadata)
    ? await service.use(eventCredentials).seal(publishedMetadata, undefined)
    : { metadata: publishedMetadata, account: publisher?.account };
  const messageHeaders = Object.fromEntries(
    [...metadata].map((
      [name, value],
    ) => [name.replaceAll(/\b[a-z]/g, (letter) => letter.toUpperCase()), value]),
  );
  if (account !== undefined) messageHeaders[ACCOUNT_HEADER] = account;
  await service.broker.publish(topic, { id: randomUUID(), header: messageHeaders, body });
  return EMPTY_RESPONSE;
}

/**
 * Serves the WebSocket `/broker?topic=NAME[&queue=NAME]`. Sends events as `{"Header","Body"}`, and publishes the
 * messages that it receives. With `keep`, the sent events retain their credential headers.
 */
export function serveBrokerSocket(
  socket: MessageSocket,
  { broker, query, publisher, contentType, keep }: BrokerQuery & {
    readonly contentType: string;
    readonly keep: boolean;
  },
): void {
  const inbox = new SocketInbox(
    MAX_BUFFERED,
    () => new MuonError("resource_exhausted", "events arrive faster than the broker accepts them"),
  );
  socket.listen({
    message: (body) => void inbox.push(body),
    drain() {},
    close: () => inbox.end(),
  });
  closeAfter(socket, async () => {
    const topic = topicOf(query);
    await using subscription = await broker.subscribe(
      topic,
      ({ message: { header: messageHeaders, body } }) => {
        if (inbox.ended) throw new MuonError("unavailable", "the subscriber has disconnected");
        const visibleHeaders = Object.entries(messageHeaders).filter(([name]) => keep || !isCredential(name));
        sendToSocket(socket, { Header: Object.fromEntries(visibleHeaders), Body: toBase64(body) });
      },
      { queue: query.get("queue") ?? undefined },
    );
    void subscription.closed.then((error) => inbox.end(error));
    const account = publisher?.account;
    for await (const body of inbox) {
      publisher?.checkMayPublish(topic);
      const messageHeaders = {
        "Content-Type": contentType,
        ...account !== undefined && { [ACCOUNT_HEADER]: account },
      };
      await broker.publish(topic, { id: randomUUID(), header: messageHeaders, body });
    }
  });
}

function topicOf(query: URLSearchParams): string {
  const topic = query.get("topic");
  if (topic) return topic;
  throw new MuonError("invalid_argument", "Topic not specified: /broker?topic=NAME", { id: "muon.sidecar" });
}

function sendToSocket(socket: MessageSocket, value: unknown): void {
  if (socket.buffered <= MAX_BUFFERED) return socket.send(utf8(JSON.stringify(value)));
  socket.terminate();
  throw new MuonError("resource_exhausted", "the client does not read its messages");
}

/** Runs `work`, and then closes the socket. If `work` fails, its error is sent as the last message. */
function closeAfter(socket: MessageSocket, work: () => Promise<void>): void {
  work().then(() => socket.close(1000), (error) => {
    socket.send(utf8(`{"error":${restErrorJson(redactedError(error))}}`));
    socket.close(1011);
  });
}
