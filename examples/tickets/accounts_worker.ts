// `accounts` on the edge, beside the other services as processes.
import { edge } from "@muon/muon/edge";
import { accounts } from "./accounts.ts";

export default edge(accounts());
