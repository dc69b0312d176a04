/**
 * Proves the admin secret of a Worker for one request. A proof covers the method, the host, the path, the query and the
 * body, so a wrong host or a log that gets it cannot use it for anything else.
 *
 * @module
 */

import { toHex, utf8 } from "../../../runtime/base/util/bytes.ts";
import type { EdgeKey } from "../../../runtime/base/system/edge_key.ts";
import { isLoopback } from "../../../runtime/base/system/host_port.ts";

/** Stands for the digest of a body that is a stream, which is not known in advance. */
const STREAM = "stream";
/** Stands for a host on loopback, because `wrangler dev` may replace the host of a request. */
const ANY_LOCAL_HOST = "";

/** The request that a proof is for. */
export interface AdminRequest {
  /** The HTTP method. */
  readonly method: string;
  /** The full URL. */
  readonly url: string;
}

/** Returns the proof for a request: the digest of its body, a colon, and the signature. */
export async function adminProofFor(
  key: EdgeKey,
  request: AdminRequest,
  body: BodyInit | null | undefined,
): Promise<string> {
  const { host, hostname } = new URL(request.url);
  const digest = body instanceof ReadableStream
    ? STREAM
    : await digestOf(await new Response(body).arrayBuffer());
  const signedHost = isLoopback(hostname.replaceAll(/[[\]]/g, "")) ? ANY_LOCAL_HOST : host;
  return `${digest}:${await key.proofFor(await subjectOf(request, signedHost, digest))}`;
}

/**
 * Checks the proof of a request, and returns the request's body if the proof is valid. The body is read only once the
 * signature is known to be valid.
 *
 * @param readBody Reads the whole body.
 */
export async function provenBody(
  key: EdgeKey,
  { request, proof }: { readonly request: AdminRequest & Pick<Request, "body">; readonly proof: string },
  readBody: () => Promise<Uint8Array>,
): Promise<{ readonly body: BodyInit | null } | undefined> {
  const [digest, signature = ""] = proof.split(":") as [string, string?];
  const problems = await Promise.all(
    [new URL(request.url).host, ANY_LOCAL_HOST].map(async (host) =>
      key.problemOf(signature, await subjectOf(request, host, digest))
    ),
  );
  if (!problems.includes(undefined)) return undefined;
  if (digest === STREAM) return { body: request.body };
  const body = await readBody() as Uint8Array<ArrayBuffer>;
  return await digestOf(body) === digest ? { body: request.body && body } : undefined;
}

/** The parts are hashed, because {@link EdgeKey} ignores the case of a subject. */
async function subjectOf({ method, url }: AdminRequest, host: string, digest: string): Promise<string> {
  const { pathname, search } = new URL(url);
  return `admin ${await digestOf(
    utf8(JSON.stringify([method, host, pathname, search, digest])) as BufferSource,
  )}`;
}

async function digestOf(bytes: BufferSource): Promise<string> {
  // deno-lint-ignore muon/globals -- A hash has no chance in it.
  return toHex(new Uint8Array(await crypto.subtle.digest("SHA-256", bytes)));
}
