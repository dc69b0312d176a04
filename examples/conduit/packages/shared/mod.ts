export * from "./access.ts";
export * from "./errors.ts";
export * from "./options.ts";
export * from "./schemas.ts";
export * from "./topics.ts";
