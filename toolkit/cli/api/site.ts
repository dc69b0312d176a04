/**
 * The default site of the gateway, and the checks of the settings that concern a site.
 *
 * @module
 */

import type { Web } from "../../../runtime/service/web.ts";
import { isGetOrHead } from "../../../web/rest/body.ts";
import type { Platform } from "../../../runtime/base/system/platform.ts";
import { typedCalls } from "../../../web/handlers/typed_calls.ts";
import { docsPage } from "../../../web/openapi/docs_page.ts";
import { openApiDocument } from "../../../web/openapi/openapi.ts";
import { type GatewayHandler, withPaths } from "../../../web/routing/handler.ts";
import { defineWeb } from "../../../web/site/define.ts";
import { listOf, wrongUse } from "../command.ts";

/** Matches a host name, a pattern for subdomains, or an IPv6 address in brackets. */
const HOST_NAME = /^(?:(?:\*\.)?[\w.-]+|\[[\da-f:.]+\])$/i;

const STATIC_FILES_CURE =
  '--api_web web.ts, with handlers: [staticFiles("dist", { fallback: "index.html" })]';
/** The settings that only a site has, and what to do instead of setting their variables. */
const CURES_BY_VARIABLE: Readonly<Record<string, string>> = {
  API_STATIC: STATIC_FILES_CURE,
  API_STATIC_FALLBACK: STATIC_FILES_CURE,
  API_RECONNECT_STREAMS: "remove the variable: an EventSource always connects again",
};

/** Sends a browser from `/` to the page `/docs`. */
const homePage: GatewayHandler = withPaths(
  [],
  ({ request, path }) =>
    path === "/" && isGetOrHead(request) && request.headers.get("accept")?.includes("text/html")
      ? { status: 303, headers: { location: "docs" }, body: null }
      : undefined,
);

/** Returns the default site: the methods, the OpenAPI document with its page, and the typed client's calls. */
export function defaultSite(): Web {
  return defineWeb({ handlers: [openApiDocument, docsPage, homePage, typedCalls] });
}

/**
 * Returns the names in the value of `--api_host`.
 *
 * @throws {CommandError} If no request could match one of them.
 */
export function hostNamesOf(flagValue: string | undefined): readonly string[] {
  const names = listOf(flagValue);
  const wrongName = names.find((name) => !HOST_NAME.test(name));
  if (wrongName === undefined) return names;
  throw wrongUse(
    `--api_host must be names without scheme and port: current value is ${JSON.stringify(wrongName)}`,
    wrongName === "*" ? '--api_web web.ts, with hosts: ["*"]' : "--api_host shop.example",
  );
}

/** @throws {CommandError} If a variable asks for something that no flag of the gateway does. */
export function checkSiteVariables(platform: Pick<Platform, "env">): void {
  for (const [name, cure] of Object.entries(CURES_BY_VARIABLE)) {
    const variable = [`MUON_${name}`, `MICRO_${name}`].find((candidate) => platform.env(candidate));
    if (variable !== undefined) throw wrongUse(`The gateway has no setting ${variable}`, cure);
  }
}
