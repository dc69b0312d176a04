/**
 * `muon.auth` as an OAuth 2.0 server, for programs that do not use muon.
 * Source of the metadata: {@link https://www.rfc-editor.org/rfc/rfc8414 | RFC 8414}.
 *
 * @module
 */

import type { Caller } from "../../runtime/base/model/context.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type { Routes } from "../../runtime/service/routes.ts";
import { readBody } from "../../runtime/base/http/body.ts";
import { fromBase64, looseText } from "../../runtime/base/util/bytes.ts";
import {
  type Accounts,
  accounts,
  type ClientRequest,
  OAUTH_ERROR,
  oauthError,
  type TokenRequest,
} from "./accounts.ts";
import { authenticator } from "./authenticator.ts";

/** Maximum size of a request, in bytes. */
const MAX_FORM_BYTES = 32_768;
const CLIENT_AUTH_METHODS = ["client_secret_basic", "client_secret_post"];

/**
 * Returns the routes `/oauth2/*` and `/.well-known/*` for a service. If the auth provider is not `store:`, they respond
 * with 404.
 */
export function oauthRoutes(service: Pick<Caller, "use">): Routes {
  const createRouteHandler =
    (work: (serviceAccounts: Accounts, request: Request) => unknown) =>
    ({ req }: { readonly req: { readonly raw: Request } }) =>
      withAccountsForAnonymousCaller(service, async (serviceAccounts) => await work(serviceAccounts, req.raw))
        .then(
          (body) => jsonResponse(200, body ?? {}),
          errorResponse,
        );
  const metadata = createRouteHandler((serviceAccounts, request) => {
    const issuer = issuerOf(serviceAccounts, request);
    return {
      issuer,
      jwks_uri: `${issuer}/.well-known/jwks.json`,
      token_endpoint: `${issuer}/oauth2/token`,
      introspection_endpoint: `${issuer}/oauth2/introspect`,
      revocation_endpoint: `${issuer}/oauth2/revoke`,
      grant_types_supported: ["client_credentials", "refresh_token"],
      response_types_supported: [],
      token_endpoint_auth_methods_supported: CLIENT_AUTH_METHODS,
      introspection_endpoint_auth_methods_supported: CLIENT_AUTH_METHODS,
      revocation_endpoint_auth_methods_supported: CLIENT_AUTH_METHODS,
    };
  });
  const tokenRoute = (work: (serviceAccounts: Accounts, token: string, client: string) => unknown) =>
    createRouteHandler(async (serviceAccounts, request) => {
      const form = await readForm(request);
      const { id } = await serviceAccounts.authenticate(form);
      if (form.token === undefined) throw oauthError("invalid_request", "The parameter token is missing");
      return await work(serviceAccounts, form.token, id);
    });
  return (app) => {
    app.get("/.well-known/openid-configuration", metadata);
    app.get("/.well-known/oauth-authorization-server", metadata);
    app.get(
      "/.well-known/jwks.json",
      createRouteHandler(async ({ signer }) => ({ keys: await signer.publicKeys() })),
    );
    app.post(
      "/oauth2/token",
      createRouteHandler(async (serviceAccounts, request) =>
        await serviceAccounts.token(await readForm(request), issuerOf(serviceAccounts, request))
      ),
    );
    app.post("/oauth2/introspect", tokenRoute((serviceAccounts, token) => serviceAccounts.introspect(token)));
    app.post(
      "/oauth2/revoke",
      tokenRoute((serviceAccounts, token, client) => serviceAccounts.revoke(token, { of: client })),
    );
  };
}

/**
 * Runs `work` with the service accounts on behalf of a caller who is not yet authenticated. Errors of the store are
 * logged, and the caller gets only a generic error.
 */
export async function withAccountsForAnonymousCaller<T>(
  caller: Pick<Caller, "use">,
  work: (serviceAccounts: Accounts) => Promise<T>,
): Promise<T> {
  try {
    return await work(await caller.use(accounts));
  } catch (error) {
    const isPublic = error instanceof MuonError &&
      (oauthCodeOf(error) !== undefined || error.status === "unimplemented");
    throw isPublic ? error : caller.use(authenticator).unavailable(error);
  }
}

function issuerOf({ signer }: Accounts, request: Request): string {
  return signer.issuer ?? new URL(request.url).origin;
}

/** Returns the parameters of a request, with the client's credentials from the body or from `authorization`. */
async function readForm(request: Request): Promise<TokenRequest & { readonly token?: string }> {
  if (!/^application\/x-www-form-urlencoded\b/i.test(request.headers.get("content-type") ?? "")) {
    throw oauthError("invalid_request", "The content type must be application/x-www-form-urlencoded");
  }
  const body = await readBody(request, { limit: MAX_FORM_BYTES, what: "input", id: "muon.auth" }).catch(
    () => {
      throw oauthError("invalid_request", `The body is incomplete, or has more than ${MAX_FORM_BYTES} bytes`);
    },
  );
  const parameters = new URLSearchParams(looseText(body));
  const form = Object.fromEntries(parameters);
  const authorization = request.headers.get("authorization");
  if (parameters.size !== Object.keys(form).length || authorization !== null && "client_secret" in form) {
    throw oauthError("invalid_request", "A parameter or the secret is given twice");
  }
  return authorization === null ? form : { ...form, ...basicCredentials(authorization) };
}

function basicCredentials(authorization: string): ClientRequest {
  try {
    const [id = "", secret = ""] = looseText(fromBase64(/^Basic (\S+)$/i.exec(authorization)?.[1] ?? ""))
      .split(":");
    return { client_id: decodeURIComponent(id), client_secret: decodeURIComponent(secret) };
  } catch {
    throw oauthError("invalid_client", "The header authorization is malformed");
  }
}

function oauthCodeOf({ details }: MuonError): unknown {
  return details?.find(({ type }) => type === OAUTH_ERROR)?.value;
}

function errorResponse(failure: MuonError): Response {
  const error = oauthCodeOf(failure);
  const error_description = failure.detail;
  if (failure.status === "unimplemented") {
    return jsonResponse(404, { error: "invalid_request", error_description });
  }
  if (error === undefined) return jsonResponse(503, { error: "temporarily_unavailable", error_description });
  return jsonResponse(error === "invalid_client" ? 401 : 400, { error, error_description });
}

function jsonResponse(status: number, body: unknown): Response {
  const challengeHeaders: Record<string, string> = status === 401
    ? { "www-authenticate": `Basic realm="muon.auth"` }
    : {};
  return Response.json(body, { status, headers: { "cache-control": "no-store", ...challengeHeaders } });
}
