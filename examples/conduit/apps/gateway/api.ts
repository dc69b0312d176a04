import { docsPage } from "@muon/muon/gateway";
import { defineWeb, openApiHandler, typedCalls } from "@muon/muon/web";
import { realWorldError, realWorldErrors } from "./errors.ts";

const openApiDocument = openApiHandler({ title: "Conduit", errors: realWorldErrors });

/** The options that development and production share. */
export const api = {
  // Remove this line if no proxy or platform stands between the port and the internet.
  server: "native" as const,
  errors: realWorldError,
  handlers: [typedCalls, openApiDocument, docsPage],
};

/** The API without the page, for `muon dev` and for tests. */
export const web = defineWeb(api);
