import { smokeOthers } from "./smoke_parts.ts";

await smokeOthers();
