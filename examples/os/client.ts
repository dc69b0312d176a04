// Start shop.ts first. Both programs must use the same store.
import { connect, type MuonError } from "@muon/muon";
import { auth } from "@muon/muon/os";
import { orders, type Shop } from "./shop.ts";

await using mesh = await connect();
const id = crypto.randomUUID();

const stranger = mesh.client<Shop>("shop");
console.log("without a token:", await stranger.report().catch((error: MuonError) => error.status));

const token = await mesh.use(auth).issue({ id: "ada", scopes: ["orders:write", "reports:write"] });
const shop = mesh.client<Shop>("shop", { metadata: { authorization: `Bearer ${token}` } });
const { customer, cents } = await shop.place({ id, cents: 1_000 });
console.log(`${customer} ordered for ${cents} cents`);

while (!(await mesh.use(orders).get(id))?.paid) await new Promise((resolve) => setTimeout(resolve, 20));
console.log(`paid; all orders: ${(await shop.report()).cents} cents`);
