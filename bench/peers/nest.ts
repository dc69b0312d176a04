/** NestJS microservices over TCP. Its decorators are called as functions, which are the same in all dialects. */
import type { CallHeaders } from "../workload/ends.ts";
import { freePort, peer } from "./peer.ts";
import { runPeer } from "./workload.ts";

interface Common {
  Controller(): ClassDecorator;
  Module(metadata: { controllers: unknown[] }): ClassDecorator;
}
interface Microservices {
  MessagePattern(pattern: string): MethodDecorator;
  Transport: { TCP: unknown };
  ClientProxyFactory: {
    create(
      options: unknown,
    ): {
      connect(): Promise<void>;
      send(pattern: string, data: unknown): unknown;
    };
  };
}
interface Core {
  NestFactory: {
    createMicroservice(
      module: unknown,
      options: unknown,
    ): Promise<{ listen(): Promise<void> }>;
  };
}

await peer("reflect-metadata");
const { Controller, Module } = await peer<Common>("@nestjs/common");
const { NestFactory } = await peer<Core>("@nestjs/core");
const { ClientProxyFactory, MessagePattern, Transport } = await peer<
  Microservices
>("@nestjs/microservices");

/** NestJS has no headers over TCP, so they travel beside the input. */
interface Envelope {
  readonly input: unknown;
  readonly headers: CallHeaders;
}

await runPeer({
  script: "peers/nest.ts",

  async serve(handle, hasHeaders) {
    class Shop {
      call(message: Envelope) {
        return hasHeaders ? handle(message.input, message.headers) : handle(message);
      }
    }
    Controller()(Shop);
    MessagePattern("call")(Shop.prototype, "call", Object.getOwnPropertyDescriptor(Shop.prototype, "call")!);
    class App {}
    Module({ controllers: [Shop] })(App);
    const options = { host: "127.0.0.1", port: await freePort() };
    const app = await NestFactory.createMicroservice(App, {
      transport: Transport.TCP,
      options,
      logger: false,
    });
    await app.listen();
    return `127.0.0.1:${options.port}`;
  },

  async connect(address) {
    const { firstValueFrom } = await peer<{ firstValueFrom(of: unknown): Promise<unknown> }>("rxjs");
    const [host, port] = address.split(":");
    const client = ClientProxyFactory.create({
      transport: Transport.TCP,
      options: { host, port: Number(port) },
    });
    await client.connect();
    return (input, headers) =>
      firstValueFrom(client.send("call", headers === undefined ? input : { input, headers }));
  },
});
