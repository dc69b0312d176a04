/**
 * Requests to a Durable Object: the name of an operation is the path, and its input and output are CBOR.
 *
 * @module
 */

import { cbor } from "../../runtime/codec/cbor/cbor.ts";
import type { Marshal } from "../../runtime/codec/codec.ts";
import { messageOf, MuonError } from "../../runtime/model/errors.ts";
import { ownError } from "../../runtime/model/own_errors.ts";
import { sqlFailure } from "../../runtime/system/database.ts";
import { type Logger, SILENT } from "../../runtime/system/log.ts";
import { untilAborted } from "../../runtime/util/async.ts";
import type { Db, DbQuery } from "../store/db.ts";
import type { KvEntry, KvStep } from "../store/kv.ts";
import { notRetryable } from "../store/retries.ts";
import type { ObjectNamespace, OutgoingMessage } from "./bindings.ts";
import type { ObjectSql } from "./object_sql.ts";

/** What an object does for Workers. */
export interface Operations
  extends
    Pick<ObjectSql, "get" | "list" | "changes" | "report" | "count" | "index">,
    Required<Pick<Db, "addUnique" | "listUnique" | "dropUnique">> {
  /** Returns a page of rows. With `withRowsRead`, which earlier releases neither send nor know, it also tells its cost. */
  find(
    query: DbQuery & { readonly withRowsRead?: boolean },
  ): readonly KvEntry[] | { readonly entries: readonly KvEntry[]; readonly rowsRead: number };
  /** As `find`, with `has` or `offset`. An object of an earlier release refuses this name, but might ignore those options. */
  findWithOptions: Operations["find"];
  /** As `count`, with `has`. */
  countWithOptions: ObjectSql["count"];
  /** As `index`, for a list. */
  indexList: ObjectSql["index"];
  /** As `index`, for several fields. */
  indexCompound: ObjectSql["index"];
  /** Performs all steps or none. */
  commit(steps: readonly KvStep[]): Promise<number | undefined>;
  /** Makes it the object that runs a job, and looks whether that is due. */
  wake(job: string): void;
  /** Keeps messages until their queues take them. */
  resend(messages: readonly OutgoingMessage[]): void;
}

/** Performs an operation in an object. */
export type Link = <K extends keyof Operations>(
  operation: K,
  input: Parameters<Operations[K]>[0],
  signal?: AbortSignal,
) => Promise<Awaited<ReturnType<Operations[K]>>>;

/** What the name of an operation begins with if `withAdmin` has passed it on. */
export const FOR_ADMIN = "admin/";

let marshal: Marshal | undefined;

/** Encodes a value as CBOR, in a buffer of its own. */
export function encode(value: unknown): Uint8Array<ArrayBuffer> {
  return (marshal ??= cbor().bind()).encode(value).slice();
}

/** Decodes CBOR. */
export function decode<T>(bytes: Uint8Array | ArrayBuffer): T {
  return (marshal ??= cbor().bind()).decode(bytes instanceof Uint8Array ? bytes : new Uint8Array(bytes)) as T;
}

/**
 * Returns the link to the object of a name. If that cannot be reached, operations reject with `unavailable`. The link logs
 * each such failure, so that no loop retries in silence.
 */
export function linkTo(objects: ObjectNamespace, name: string, log: Logger = SILENT): Link {
  const send = async (operation: string, init: RequestInit): Promise<[number, ArrayBuffer]> => {
    // A stub that has failed stays broken, so each request gets a new one.
    const response = await objects.get(objects.idFromName(name)).fetch(
      `http://muon.invalid/${operation}`,
      init,
    );
    return [response.status, await response.arrayBuffer()];
  };
  return async (operation, input, signal) => {
    signal?.throwIfAborted();
    const sending = send(operation, { method: "POST", body: encode(input), signal: signal ?? null });
    const [code, body] = await untilAborted(sending, signal).catch((cause) => {
      signal?.throwIfAborted();
      const text = `The Durable Object "${name}" does not respond: ${messageOf(cause)}`;
      const error = new MuonError("unavailable", text, { id: "muon.cloudflare", cause });
      // The error at the limit of subrequests has neither property.
      const retryable = cause?.retryable === true && cause.overloaded !== true;
      log.warn("a call to a Durable Object has failed", { operation, retryable, error });
      throw retryable ? error : notRetryable(error);
    });
    if (code === 200) return decode<never>(body);
    const { status, detail, id, details } = decode<MuonError>(body);
    throw ownError(status, detail, { id, ...details && { details } });
  };
}

/** Responds to the request of a {@link Link}. */
export async function respond(request: Request, perform: Link): Promise<Response> {
  try {
    const operation = new URL(request.url).pathname.slice(1) as keyof Operations;
    return new Response(encode(await perform(operation, decode(await request.arrayBuffer()))));
  } catch (error) {
    return new Response(encode(failureOf(error)), { status: 500 });
  }
}

/** Returns what a response says of an error. */
export function failureOf(error: unknown): Pick<MuonError, "status" | "detail" | "id" | "details"> {
  const { status, detail, id, details } = sqlFailure(error) === "full"
    ? new MuonError(
      "resource_exhausted",
      "The Durable Object is full: give some buckets an object of their own",
    )
    : MuonError.from(error);
  return { status, detail, id, details };
}
