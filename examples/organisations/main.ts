import { run } from "@muon/muon";
import { defineWeb } from "@muon/muon/web";
import { Erasure } from "./erasure.ts";
import { Notes } from "./notes.ts";
import { Teams } from "./teams.ts";

await run([Teams, Notes, Erasure], { web: defineWeb() });
