// The route behind two usual middlewares.
import { Hono } from "hono";
import { requestId } from "hono/request-id";
import { secureHeaders } from "hono/secure-headers";
import { Greeting, Name } from "./schemas.ts";

export default new Hono().use(requestId(), secureHeaders()).get("/hello/:name", (c) => {
  const { name } = Name.parse(c.req.param());
  return c.json(Greeting.parse({ greeting: `Hello ${name}` }));
});
