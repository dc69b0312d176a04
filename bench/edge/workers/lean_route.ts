// The same route, with only the part of muon that it needs.
import { Method, Service } from "@muon/muon";
import { leanEdge, withRoutes } from "@muon/muon/edge";
import type * as z from "zod";
import { Greeting, Name } from "./schemas.ts";

@Service("greeter")
class Greeter {
  @Method({ input: Name, output: Greeting, http: "GET /hello/:name" })
  hello({ name }: z.infer<typeof Name>): z.infer<typeof Greeting> {
    return { greeting: `Hello ${name}` };
  }
}

export default leanEdge(Greeter, [withRoutes]);
