/**
 * Events that a NATS server stores.
 *
 * @module
 */
import { compareWithLibrary } from "../events/comparison.ts";

export default compareWithLibrary({ broker: "jetstream", server: "nats", library: "@nats-io/jetstream" });
