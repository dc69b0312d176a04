// web.ts
import { defineWeb, docsPage, openApiDocument } from "@muon/muon/web";

export default defineWeb({ server: "native", handlers: [openApiDocument, docsPage] });
