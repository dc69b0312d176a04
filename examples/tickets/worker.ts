// All four in one Cloudflare Worker.
import { cloudflare } from "@muon/muon/cloudflare";
import { accounts } from "./accounts.ts";
import { bookings } from "./bookings.ts";
import { catalog } from "./catalog.ts";
import { payments } from "./payments.ts";

const app = cloudflare([accounts(), catalog(), payments(), bookings()]);

export default app;
export const { internal, MuonObject } = app;
