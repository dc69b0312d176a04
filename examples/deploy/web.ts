// web.ts
import { defineWeb, docsPage, openApiDocument } from "@muon/muon/web";

export default defineWeb({ handlers: [openApiDocument, docsPage] });
