// One route, as in the guide to the edge.
import { Method, Service } from "@muon/muon";
import { edge } from "@muon/muon/edge";
import type * as z from "zod";
import { Greeting, Name } from "./schemas.ts";

@Service("greeter")
class Greeter {
  @Method({ input: Name, output: Greeting, http: "GET /hello/:name" })
  hello({ name }: z.infer<typeof Name>): z.infer<typeof Greeting> {
    return { greeting: `Hello ${name}` };
  }
}

export default edge(Greeter);
