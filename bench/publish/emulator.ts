/**
 * Keeps Google's client away from Google.
 *
 * @module
 */
import process from "node:process";
import { emulatorVariables } from "../../tools/servers/pubsub.ts";
import { settings } from "../load.ts";

/** Points the client to the emulator of the question, if the broker needs that. Call it before the client is loaded. */
export function keepToEmulator(broker: string | undefined): void {
  if (broker === "googlepubsub") {
    Object.assign(process.env, emulatorVariables(settings().address.split("/")[0]!));
  }
}
