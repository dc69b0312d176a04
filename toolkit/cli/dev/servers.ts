/**
 * What `muon dev` serves beside the services: the page of `muon web`, and a gateway with every method.
 *
 * @module
 */

import type { CommandLine } from "../../process/command_line.ts";
import { exposureOf } from "../../inspect/exposure.ts";
import { createGateway } from "../../gateway/gateway.ts";
import { docsPage } from "../../gateway/handlers/docs_page.ts";
import { exposedMethods } from "../../gateway/handlers/exposed_methods.ts";
import { openApiDocument } from "../../gateway/handlers/openapi.ts";
import { type GuardedServer, serveGuarded } from "../../serving/guarded_server.ts";
import { Monitor } from "../../web/monitor.ts";
import { webServer } from "../../web/server.ts";
import type { COMMON_FLAGS } from "../command.ts";

/** The servers of `muon dev`. Disposing them closes their ports. */
export interface DevServers extends AsyncDisposable {
  /** Address of the page. */
  readonly web: string;
  /** Address of the gateway. */
  readonly api: string;
}

/** Starts them. Only this machine can reach them: the gateway serves every method to everyone. */
export async function startDevServers(
  line: CommandLine<typeof COMMON_FLAGS>,
  addresses: { readonly web: string; readonly api: string },
): Promise<DevServers> {
  const opened: AsyncDisposable[] = [];
  const open = <T extends AsyncDisposable>(part: T): T => {
    opened.unshift(part);
    return part;
  };
  const close = async () => {
    for (const part of opened.splice(0)) await part[Symbol.asyncDispose]();
  };
  try {
    const monitor = open(new Monitor(line));
    const gateway = open(
      await createGateway({
        mesh: await line.mesh(),
        expose: exposureOf("*"),
        details: true,
        clock: line.system.clock,
        handlers: [exposedMethods, openApiDocument, docsPage],
      }),
    );
    const page = webServer({ line, monitor });
    const web = await serveAt(
      addresses.web,
      (address) => serveGuarded(line, { name: "web", address, authFlag: null, fetch: page }),
    );
    open(web);
    const api = await serveAt(addresses.api, (address) =>
      serveGuarded(line, {
        name: "api",
        address,
        types: ["*"],
        authFlag: null,
        fetch: (request, peer) => gateway.fetch(request, { peer }),
        answer: (request, peer) => gateway.answer(request, peer),
        sockets: gateway,
      }));
    open(api);
    return { web: web.url, api: api.url, [Symbol.asyncDispose]: close };
  } catch (error) {
    await close();
    throw error;
  }
}

/** Listens on a port, or on a free one if another program has it: a second `muon dev`, perhaps. */
async function serveAt(
  address: string,
  serve: (address: string) => Promise<GuardedServer>,
): Promise<GuardedServer> {
  try {
    return await serve(address);
  } catch (error) {
    if (!/in use/.test(String(error))) throw error;
    return await serve("127.0.0.1:0");
  }
}
