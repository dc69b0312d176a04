// What the services and their callers share. No service imports the other, although each calls the other.
import { contract } from "@muon/muon/contract";
import * as z from "zod";

export const Id = z.object({ id: z.string() });
const User = z.object({ id: z.string(), name: z.string() });
const Order = z.object({ id: z.string(), buyer: z.string() });

export const Users = contract("users", {
  get: { input: Id, output: User, idempotent: true },
  summary: { input: Id, output: z.object({ text: z.string() }), idempotent: true },
});

export const Orders = contract("orders", {
  of: { input: z.object({ user: z.string() }), output: z.array(Order), idempotent: true },
});
