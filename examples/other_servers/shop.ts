import { type Context, Method, Service } from "@muon/muon";
import { defineWeb } from "@muon/muon/web";
import * as z from "zod";

export const web = defineWeb({ hosts: ["shop.example"] });

@Service("shop")
export class Shop {
  @Method({ input: z.object({ sku: z.string() }), output: z.string(), http: "POST /orders" })
  order({ sku }: { sku: string }, ctx: Context) {
    ctx.waitUntil(sendMail(sku));
    return `ordered ${sku}`;
  }
}

async function sendMail(sku: string) {
  await new Promise((resolve) => setTimeout(resolve, 500));
  console.log(`mailed ${sku}`);
}
