/**
 * What shared limits keep in a store.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import type { Mesh, MeshOptions } from "../../../mod.ts";
import { failingBroker } from "./outbox_parts.ts";
import type { Part } from "./part.ts";
import { DAY, type Release } from "./release.ts";
import { keepLong } from "./store_parts.ts";

const ENDPOINTS = ["Sms.Send", "Sms.Verify"];

/** Rates with and without a name, of which one customer has used all turns, and another one of two. */
export const SHARED_RATES: Part = {
  since: "eefecb9",
  async write(muon, options) {
    await using service = await startSms(muon, { ...options, broker: failingBroker(muon, options) });
    for (const endpoint of ENDPOINTS) {
      for (const customer of ["ada", "ada", "bob"]) await service.call("sms", endpoint, customer);
    }
    await keepLong(muon, options, "muon.limits");
    return {};
  },
  async check(muon, options) {
    await using service = await startSms(muon, options);
    for (const endpoint of ENDPOINTS) {
      for (const [customer, turnsLeft] of Object.entries({ ada: 0, bob: 1, cleo: 2 })) {
        const send = async (): Promise<unknown> => await service.call("sms", endpoint, customer);
        for (let turn = 0; turn < turnsLeft; turn++) await send();
        await assert.rejects(send, { status: "resource_exhausted" }, `${endpoint} for ${customer}`);
      }
    }
  },
};

async function startSms(muon: Release, options: MeshOptions): Promise<Pick<Mesh, "call"> & AsyncDisposable> {
  const { Service, Method, limit } = muon;
  const by = (_: unknown, customer: string): string => customer;
  const monthly = { rate: 1_000 / (30 * DAY), burst: 2, by, shared: true } as const;
  @Service("sms")
  class Sms {
    @Method({ input: z.string(), interceptors: [limit(monthly)] })
    send(_customer: string): void {}

    @Method({ input: z.string(), interceptors: [limit({ ...monthly, name: "codes", concurrency: 5 })] })
    verify(_customer: string): void {}
  }
  const service = muon.createService(options).handle(Sms);
  await service.start();
  return service;
}
