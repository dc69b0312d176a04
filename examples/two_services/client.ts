import { connect } from "@muon/muon";
import { Users } from "./contracts.ts";

await using mesh = await connect();
console.log((await mesh.client(Users).summary({ id: "7" })).text);
