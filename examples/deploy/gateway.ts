// gateway.ts
import { runGateway } from "@muon/muon/api";
import project from "./muon.json" with { type: "json" };
import web from "./web.ts";

await runGateway({ namespace: project.namespace, web });
