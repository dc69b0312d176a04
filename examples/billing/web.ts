import { defineWeb, docsPage, openApiDocument, staticFiles, typedCalls } from "@muon/muon/web";

export default defineWeb({
  expose: "accounts,billing,hooks",
  handlers: [typedCalls, staticFiles(`${import.meta.dirname}/public`), openApiDocument, docsPage],
});
