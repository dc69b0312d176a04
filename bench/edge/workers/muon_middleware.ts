// The route behind two usual middlewares.
import { Method, Service } from "@muon/muon";
import { edge } from "@muon/muon/edge";
import { defineWeb } from "@muon/muon/web";
import { Hono } from "hono";
import { requestId } from "hono/request-id";
import { secureHeaders } from "hono/secure-headers";
import type * as z from "zod";
import { Greeting, Name } from "./schemas.ts";

@Service("greeter")
class Greeter {
  @Method({ input: Name, output: Greeting, http: "GET /hello/:name" })
  hello({ name }: z.infer<typeof Name>): z.infer<typeof Greeting> {
    return { greeting: `Hello ${name}` };
  }
}

const app = new Hono().use(requestId(), secureHeaders());

export default edge(Greeter, { web: defineWeb({ hosts: ["127.0.0.1"], app }) });
