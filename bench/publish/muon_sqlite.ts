/** Publishes with the default broker. */
import { connect } from "../../mod.ts";
import { EVENT, TOPIC } from "../events/events.ts";
import { load, settings } from "../load.ts";

const mesh = await connect({ registryAddress: settings().directory });
await load(async () => void await mesh.publish(TOPIC, EVENT));
