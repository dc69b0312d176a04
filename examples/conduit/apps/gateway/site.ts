import { defineWeb, staticFiles } from "@muon/muon/web";
import { api } from "./api.ts";

// `npm run build:page` writes this folder.
const page = staticFiles(`${import.meta.dirname}/public`);

/** The API with the page. The page comes first, because `docsPage` would redirect `/` to `/docs`. */
export const web = defineWeb({ ...api, handlers: [page, ...api.handlers] });
