/**
 * The admin endpoints of a Worker, under `/.muon/admin/`. The caller must already have checked that the request proves
 * the admin secret.
 *
 * @module
 */

import type { Broker, Message, PublishMessageOptions } from "../../../runtime/broker/broker.ts";
import type { EdgeCore } from "../../core/core.ts";
import type { EdgeEnvironment } from "../../core/options.ts";
import type { EdgeSettings } from "../../core/settings.ts";
import type { WaitUntil } from "../../core/invocation.ts";
import { normalizedServerName } from "../../../runtime/events/operator.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { splitUrl } from "../../../runtime/plugin/plugin.ts";
import { isNamespace } from "../../../runtime/base/system/namespace.ts";
import { ADMIN_PATH, MAX_ADMIN_REQUEST, OTHER_STORE, type WorkerSettings } from "./protocol.ts";
import { readBody } from "../../../runtime/base/http/body.ts";
import { parseStoreUrls } from "../../../os/kv/urls.ts";
import { durableObjectsOf, OBJECTS_BINDING } from "../internal/bindings.ts";
import { ADMIN_OPERATION_PREFIX, decodeCbor, encodeCbor } from "../internal/object_client.ts";
import { parseObjectAddress } from "../internal/store.ts";

/** What the admin endpoints need from the current invocation of the Worker. */
export interface AdminInvocation {
  /** The Worker's settings, from its options and its environment variables. */
  readonly settings: EdgeSettings;
  /** The Worker's environment variables and bindings. */
  readonly environment: EdgeEnvironment;
  /**
   * Starts the Worker's services. A restore must work without calling this, because the services may need the store in
   * order to start.
   */
  start(): Promise<{ readonly core: EdgeCore; readonly waitUntil: WaitUntil }>;
}

/** Handles a request to an admin endpoint, and returns the response. */
export async function respondToAdmin(request: Request, invocation: AdminInvocation): Promise<Response> {
  const { pathname, searchParams } = new URL(request.url);
  const body = await readBody(request, { limit: MAX_ADMIN_REQUEST, what: "input", id: "muon.cloudflare" });
  switch (pathname.slice(ADMIN_PATH.length)) {
    case "store":
      return await forwardToStore(searchParams, body, invocation);
    case "settings":
      return new Response(encodeCbor(workerSettings(invocation.settings)));
    case "records":
      return new Response(encodeCbor((await invocation.start()).core.recordsAt(decodeCbor(body))));
    case "publish": {
      const { topic, message, at, delay } = decodeCbor<
        { topic: string; message: Message } & PublishMessageOptions
      >(body);
      return await withBroker(invocation, (broker) => broker.publish(topic, message, { at, delay }));
    }
    case "cancel": {
      const { topic, id } = decodeCbor<{ topic: string; id: string }>(body);
      return await withBroker(invocation, (broker) => broker.cancel?.(topic, id) ?? false);
    }
    default:
      throw ownError("unimplemented", `The Worker has no endpoint ${pathname}: update its muon`);
  }
}

async function withBroker(
  { start, environment }: AdminInvocation,
  work: (broker: Broker) => unknown,
): Promise<Response> {
  const { core, waitUntil } = await start();
  const invocation = core.visit(waitUntil, environment);
  return new Response(encodeCbor(await invocation.keepOpenDuring(() => work(invocation.mesh.broker))));
}

function workerSettings(settings: EdgeSettings): WorkerSettings {
  const urlListOf = (kind: "kv" | "db"): string =>
    storeUrlsOf(settings, kind).map(([bucket, url]) => bucket === "" ? url : `${bucket}=${url}`).join();
  const { name, address } = settings.choice("broker", { registry: {}, broker: {} }) ??
    settings.options.broker as Broker;
  return {
    namespace: settings.options.namespace,
    kv: urlListOf("kv"),
    db: urlListOf("db"),
    broker: normalizedServerName(name, address),
  };
}

function storeUrlsOf(settings: EdgeSettings, kind: "kv" | "db"): (readonly [bucket: string, url: string])[] {
  const urls = new Map(parseStoreUrls({ setting: () => settings.setting(kind)?.value as string }, kind));
  // Report a default store even if none is set. The calling process would otherwise use its own default, which is a
  // file on its machine.
  if (kind === "kv" && !urls.has("")) urls.set("", OTHER_STORE);
  return Array.from(
    urls,
    ([bucket, url]) => [bucket, splitUrl(url).name === "cloudflare" ? url : OTHER_STORE],
  );
}

/**
 * Forwards a store operation to the store's Durable Object. The body is not decoded, because a Worker may have only 10
 * ms of CPU time for a request.
 */
async function forwardToStore(
  query: URLSearchParams,
  body: Uint8Array,
  { settings, environment }: AdminInvocation,
): Promise<Response> {
  const { address = "", namespace = "", operation = "" } = Object.fromEntries(query);
  const url = `cloudflare:${address}`;
  if (url === OTHER_STORE) {
    throw ownError(
      "failed_precondition",
      "The Worker keeps this data outside of Durable Objects: use that store directly",
    );
  }
  if (!/^\w+$/.test(operation) || (namespace !== "" && !isNamespace(namespace))) {
    throw ownError("invalid_argument", "The operation or the namespace is invalid");
  }
  const { binding, name } = parseObjectAddress(address, namespace || undefined);
  const isUsed = namespace === (settings.options.namespace ?? "") &&
    [...storeUrlsOf(settings, "kv"), ...storeUrlsOf(settings, "db")].some(([, usedUrl]) => usedUrl === url);
  // Allow a binding other than `MUON` only for a store that this Worker uses. Such a binding may lead to the program's
  // own Durable Object class, or to the other stores of another Worker.
  if (binding !== OBJECTS_BINDING && !isUsed) {
    throw ownError("permission_denied", `The Worker does not use the store ${url}`);
  }
  const objectNamespace = durableObjectsOf(environment, "The store", binding);
  return await objectNamespace.get(objectNamespace.idFromName(name))
    .fetch(`http://muon.invalid/${ADMIN_OPERATION_PREFIX}${operation}`, {
      method: "POST",
      body: body as BodyInit,
    })
    .catch((cause) => {
      throw ownError("unavailable", `The Durable Object "${name}" does not respond: ${messageOf(cause)}`);
    });
}
