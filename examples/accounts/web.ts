import process from "node:process";
import { defineWeb, getConnInfo, staticFiles } from "@muon/muon/web";
import { getSessionCookie } from "better-auth/cookies";
import { type Context, Hono } from "hono";
import { contextStorage } from "hono/context-storage";
import { auth } from "./auth.ts";

const app = new Hono().all("/api/auth/*", contextStorage(), (c) => {
  // Better Auth limits attempts by this header, in which a client could name any address.
  const headers = new Headers(c.req.raw.headers);
  headers.set("x-forwarded-for", getConnInfo(c).remote.address ?? "");
  return auth.handler(new Request(c.req.raw, { headers }));
});

/** A page has its session in a cookie, and any other client sends it as a token. */
function authorization(c: Context) {
  const cookie = getSessionCookie(c.req.raw);
  return c.req.header("authorization") ?? (cookie ? `Bearer ${encodeURIComponent(cookie)}` : undefined);
}

export default defineWeb({
  app,
  metadata: { authorization },
  hosts: [new URL(process.env.BETTER_AUTH_URL!).hostname],
  trustedProxies: 0,
  expose: "notes,reminders",
  handlers: [staticFiles(`${import.meta.dirname}/public`)],
});
