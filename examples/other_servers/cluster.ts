import cluster from "node:cluster";
import { availableParallelism } from "node:os";
import { run } from "@muon/muon";
import { Shop, web } from "./shop.ts";

if (cluster.isPrimary) {
  for (let n = 0; n < availableParallelism(); n++) cluster.fork();
  process.once("SIGTERM", () => cluster.disconnect());
} else {
  await run(Shop, {
    web,
    publicAddress: `${process.env.HOST ?? "0.0.0.0"}:${process.env.PORT ?? 3000}`,
    publicReusePort: true,
    insecure: true, // The platform's load balancer has the certificate.
  });
}
