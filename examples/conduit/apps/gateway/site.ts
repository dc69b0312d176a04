import { defineWeb, staticFiles } from "@muon/muon/web";
import { api } from "./api.ts";

// `npm run build:page` writes this folder.
const page = staticFiles(`${import.meta.dirname}/public`);

/** The API with the page. */
export const web = defineWeb({ ...api, handlers: [...api.handlers, page] });
