/** Starts a service on a virtual clock, so that the recipes for workflows need not wait. */
import { createService, SILENT } from "@muon/muon";
import { createVirtualSystem, inMemory, VirtualClock } from "@muon/muon/testing";

export const clock = new VirtualClock();

export async function start(serviceClass: new () => object) {
  const service = createService({ ...inMemory(), system: createVirtualSystem({ clock }), log: SILENT });
  await service.handle(serviceClass).start();
  return service;
}
