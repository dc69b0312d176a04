/**
 * The protocol of requests to a Durable Object. The URL path is the name of the operation, and the input and the output
 * are encoded as CBOR.
 *
 * @module
 */

import { cbor } from "../../../runtime/codec/cbor/cbor.ts";
import type { Marshal } from "../../../runtime/codec/codec.ts";
import { messageOf, MuonError, withOrigin } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { sqlFailure } from "../../../runtime/base/system/database.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import type { Db, DbQuery } from "../../../os/store/db.ts";
import type { KvEntry, KvStep } from "../../../os/store/kv.ts";
import type { ObjectNamespace, OutgoingMessage } from "./bindings.ts";
import type { ObjectSql } from "./object_sql.ts";

/** The operations that a Durable Object offers to Workers. */
export interface DurableObjectOperations
  extends
    Pick<ObjectSql, "get" | "list" | "changes" | "report" | "count" | "index">,
    Required<Pick<Db, "addUnique" | "listUnique" | "dropUnique">> {
  /**
   * Returns a page of rows. With `withRowsRead`, the result also has the number of rows that were read.
   */
  find(
    query: DbQuery & { readonly withRowsRead?: boolean },
  ): readonly KvEntry[] | { readonly entries: readonly KvEntry[]; readonly rowsRead: number };
  /** Applies all steps atomically, or none of them. */
  commit(steps: readonly KvStep[]): Promise<number | undefined>;
  /** Assigns a job to this Durable Object, and makes the object check whether the job is due. */
  wake(job: string): void;
  /** Stores messages that their queues have refused, and resends them until the queues accept them. */
  resend(messages: readonly OutgoingMessage[]): void;
}

/** A client function that performs an operation in a Durable Object. */
export type DurableObjectClient = <K extends keyof DurableObjectOperations>(
  operation: K,
  input: Parameters<DurableObjectOperations[K]>[0],
  signal?: AbortSignal,
) => Promise<Awaited<ReturnType<DurableObjectOperations[K]>>>;

/** The prefix of the operation names in requests that `withAdmin` forwards. */
export const ADMIN_OPERATION_PREFIX = "admin/";

let marshal: Marshal | undefined;

/** Encodes a value as CBOR, into a new buffer that nothing else shares. */
export function encodeCbor(value: unknown): Uint8Array<ArrayBuffer> {
  return (marshal ??= cbor().bind()).encode(value).slice();
}

/** Decodes a value from CBOR. */
export function decodeCbor<T>(bytes: Uint8Array | ArrayBuffer): T {
  return (marshal ??= cbor().bind()).decode(bytes instanceof Uint8Array ? bytes : new Uint8Array(bytes)) as T;
}

/**
 * Returns a client for the Durable Object with this name. If the object is unreachable, operations reject with
 * `unavailable`. The client logs each such failure, so that no loop retries silently.
 */
export function durableObjectClient(
  objects: ObjectNamespace,
  name: string,
  log: Logger = SILENT,
): DurableObjectClient {
  const sendRequest = async (operation: string, init: RequestInit): Promise<[number, ArrayBuffer]> => {
    // Get a new stub for each request, because a stub that has failed stays broken.
    const response = await objects.get(objects.idFromName(name)).fetch(
      `http://muon.invalid/${operation}`,
      init,
    );
    return [response.status, await response.arrayBuffer()];
  };
  return async (operation, input, signal) => {
    signal?.throwIfAborted();
    const pendingResponse = sendRequest(operation, {
      method: "POST",
      body: encodeCbor(input),
      signal: signal ?? null,
    });
    const [httpStatus, body] = await untilAborted(pendingResponse, signal).catch((cause) => {
      signal?.throwIfAborted();
      const text = `The Durable Object "${name}" does not respond: ${messageOf(cause)}`;
      const error = new MuonError("unavailable", text, { id: "muon.cloudflare", cause });
      // Retry only if Cloudflare marks the error as `retryable` and not as `overloaded`. The error for exceeding the
      // subrequest limit has neither property.
      const isRetryable = cause?.retryable === true && cause.overloaded !== true;
      log.warn("a call to a Durable Object has failed", { operation, retryable: isRetryable, error });
      throw isRetryable ? error : withOrigin(error, { isFinal: true });
    });
    if (httpStatus === 200) return decodeCbor<never>(body);
    const { status, detail, id, details } = decodeCbor<MuonError>(body);
    throw ownError(status, detail, { id, ...details && { details } });
  };
}

/** Handles the request of a {@link DurableObjectClient} inside the Durable Object, and encodes the result or the error as the response. */
export async function handleObjectRequest(request: Request, perform: DurableObjectClient): Promise<Response> {
  try {
    const operation = new URL(request.url).pathname.slice(1) as keyof DurableObjectOperations;
    return new Response(encodeCbor(await perform(operation, decodeCbor(await request.arrayBuffer()))));
  } catch (error) {
    return new Response(encodeCbor(failureFieldsOf(error)), { status: 500 });
  }
}

/** Converts an error to the fields that an error response contains. */
export function failureFieldsOf(error: unknown): Pick<MuonError, "status" | "detail" | "id" | "details"> {
  const { status, detail, id, details } = sqlFailure(error) === "full"
    ? new MuonError(
      "resource_exhausted",
      "The Durable Object is full: give some buckets an object of their own",
    )
    : MuonError.from(error);
  return { status, detail, id, details };
}
