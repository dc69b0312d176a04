/** The topic that each recipe publishes to. */
import { topic } from "@muon/muon";
import * as z from "zod";

export const orderPlaced = topic("order.placed", z.object({ id: z.string() }));
