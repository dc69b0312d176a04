/**
 * The flags of the gateway, which `muon api` and `muon dev` share.
 *
 * @module
 */

import { OPS_FLAGS } from "../../serving/ops.ts";
import { API_AUTH_FLAGS } from "../internal/auth_flags.ts";

/** The flags of the gateway. */
export const API_FLAGS = {
  api_web: { type: "string", help: "File that exports the site from defineWeb: hosts, middleware, files" },
  expose: {
    type: "string",
    help: "Methods to serve besides those with http: shop.*, !shop.payments, shop.orders.place",
  },
  api_expect: {
    type: "string",
    help: "Services that will run, separated by commas: until then, unknown paths get 503, not 404",
  },
  api_address: { type: "string", help: "host:port to listen on", default: "127.0.0.1:8080" },
  api_host: { type: "string", help: "Host names that clients use, separated by commas" },
  ...API_AUTH_FLAGS,
  api_cors: { type: "string", help: "Origins whose pages may call, separated by commas" },
  api_rate: { type: "string", help: "Requests that each client may send: 50/s, 300/m or 1000/h" },
  api_limits: { type: "string", help: "Limits for requests: maxMessage=16777216,bodyTimeout=30000" },
  api_routed: { type: "boolean", help: "Apply the routes and load weights in the store of --kv" },
  api_trusted_proxies: {
    type: "number",
    help: "Number of proxies in front, to know the client's address. --api_rate needs it",
  },
  api_details: { type: "boolean", help: "Send the text of internal errors, too" },
  api_handler: {
    type: "string",
    help: "What serves other paths, as in Go Micro: rpc, event, http, proxy, web or api",
    default: "rpc",
  },
  api_topics: { type: "string", help: "Topics that requests may publish to (with --api_handler event)" },
  api_namespace: {
    type: "string",
    help: "Call /greeter/say/hello as Say.Hello of NAMESPACE.greeter, as Go Micro does",
  },
  enable_rpc: { type: "boolean", help: "Serve Go Micro's POST /rpc" },
  ...OPS_FLAGS,
} as const;
