import { cloudflare } from "@muon/muon/cloudflare";
import { services } from "./main.ts";
import web from "./web.ts";

const app = cloudflare(services, { web });

export default app;
export const { internal, MuonObject } = app;
