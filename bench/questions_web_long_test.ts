import { smokePart } from "./smoke_parts.ts";

await smokePart("web");
