/**
 * Receives deliveries on the service's port.
 *
 * @module
 */

import { readBody, type Reading } from "../../base/http/body.ts";
import { utf8 } from "../../base/util/bytes.ts";
import { Cors, type CorsOptions } from "../../base/http/cors.ts";
import { uuid } from "../../base/system/entropy.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { BareAnswer, BareRequest, Protocol } from "../../base/http/host.ts";
import type { Logger } from "../../base/log/log.ts";
import type { System } from "../../base/system/platform.ts";
import { pathOfUrl } from "../../base/http/request_path.ts";
import type { Inbox } from "../inbox.ts";
import { decodeMessage } from "../internal/envelope.ts";
import { deliveryLimit, idOf } from "./wire.ts";

/** Status 204, which has no body. Reading even the empty body of a 200 would slow down publishers on Deno. */
const TAKEN: BareAnswer = { status: 204, headers: {}, body: null };

/** Options of {@link receiver}. */
export interface ReceiverOptions extends CorsOptions {
  /** The inboxes, by subscription id. */
  readonly inboxes: ReadonlyMap<string, Inbox>;
  /** Creates ids for messages without one. */
  readonly system: Pick<System, "entropy">;
  /** Maximum size of a message body, in bytes. */
  readonly maxMessage: number;
  /** Logs each refused delivery at `debug`: its publisher knows about it and may retry. */
  readonly log: Logger;
}

/**
 * The protocol `POST /?id=<subscription id>`. It responds with 204 once the inbox has the message, before the handler
 * runs. So a publisher learns that the message was accepted, and does not wait for the handler.
 *
 * Errors: 404, the subscription does not exist (any more); 429, it has no room; 413, the message is too large; 400, the
 * body is not a message; 403, the web page that sent it is not allowed to. The body of an error is Go Micro's JSON. Go
 * Micro's publishers ignore all of this, as its subscribers always respond with 200.
 */
export function receiver(options: ReceiverOptions): Protocol {
  const { inboxes, system, maxMessage, log } = options;
  const cors = new Cors(options);
  const reading: Reading = { limit: deliveryLimit(maxMessage), what: "delivery", id: "muon.broker" };

  function take(inbox: Inbox, body: Uint8Array): BareAnswer {
    const { message, history } = decodeMessage(body);
    if (message.body.length > maxMessage) {
      throw new MuonError(
        "resource_exhausted",
        `the message has ${message.body.length} bytes: at most ${maxMessage} are taken`,
        { id: "muon.broker" },
      );
    }
    const named = message.id === "" ? { ...message, id: uuid(system.entropy) } : message;
    if (inbox.offer(named, history)) return TAKEN;
    // The inbox may have closed while the body was read.
    if (!inbox.open) throw unknown();
    return refusal(429, inbox.full());
  }

  /** Returns the response. Only responses to browsers have CORS headers. */
  async function answer(request: BareRequest): Promise<BareAnswer> {
    const { headers } = request;
    const origin = headers.get("origin");
    if (origin === null) return await answerTo(request);
    const allowed = cors.allows(origin, headers);
    const given = allowed
      ? request.method === "OPTIONS"
        ? { status: 204, headers: cors.preflight(headers), body: null }
        : await answerTo(request)
      : await refuse(request, cors.refusal(headers, "muon.broker"));
    return {
      ...given,
      headers: { ...given.headers, vary: "origin", ...(allowed ? cors.headers(origin, headers) : {}) },
    };
  }

  async function answerTo(request: BareRequest): Promise<BareAnswer> {
    try {
      const { url } = request;
      const id = idOf(pathOfUrl(url));
      const inbox = id === undefined ? undefined : inboxes.get(id);
      if (inbox === undefined || !inbox.open) throw unknown();
      return take(inbox, await readBody(request, reading));
    } catch (error) {
      return await refuse(request, MuonError.from(error));
    }
  }

  async function refuse(request: BareRequest, error: MuonError): Promise<BareAnswer> {
    // An unread body would block the next request on the connection.
    await request.body?.cancel().catch(() => {});
    return refusal(error.status === "resource_exhausted" ? 413 : error.code, error);
  }

  function refusal(status: number, error: MuonError): BareAnswer {
    log.debug("delivery of an event refused", { status: error.status, detail: error.detail });
    return { status, headers: { "content-type": "application/json" }, body: utf8(JSON.stringify(error)) };
  }

  return {
    name: "http-broker",
    matches: (head) =>
      (head.method === "POST" || (head.method === "OPTIONS" && head.header("origin") !== null)) &&
      idOf(head.path) !== undefined,
    answer,
    async fetch(request) {
      const { status, headers, body } = await answer(request);
      return new Response(body as BodyInit | null, { status, headers });
    },
  };
}

function unknown(): MuonError {
  return new MuonError("not_found", "this subscription does not exist here", { id: "muon.broker" });
}
