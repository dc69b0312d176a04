import { docsPage } from "@muon/muon/gateway";
import { browserCalls, defineWeb, openApiDocument } from "@muon/muon/web";
import { realWorldError } from "./errors.ts";

/** The options that development and production share. */
export const api = { errors: realWorldError, handlers: [browserCalls, openApiDocument, docsPage] };

/** The API without the page, for `muon dev` and for tests. */
export const web = defineWeb(api);
