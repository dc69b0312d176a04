/**
 * Remembers which flag, variable or file set an option, so that errors can name it.
 *
 * @module
 */

import type { Extra } from "./flag_table.ts";
import type { ServiceOptions } from "../options.ts";
import { UsageError } from "./usage_error.ts";

/** An option or another setting that a flag sets. */
export type Setting = keyof ServiceOptions | Extra;

/** Names of options in code that differ from the setting's. */
const IN_CODE: Partial<Record<Setting, string>> = {
  tlsCertFile: "tls.cert",
  tlsKeyFile: "tls.key",
  tlsCaFile: "tls.ca",
  tlsClientCaFile: "tls.clientCa",
};

/** The flag, variable or config file that set each option. Options set in code are not listed. */
export class Origins {
  readonly #from: ReadonlyMap<Setting, string>;

  /** @param from The place that set each option. */
  constructor(from: ReadonlyMap<Setting, string> = new Map()) {
    this.#from = from;
  }

  /** Whether a flag, variable or file set the option. */
  has(setting: Setting): boolean {
    return this.#from.has(setting);
  }

  /** The name for messages: `--registry`, `MICRO_REGISTRY`, or `the option registry`. */
  nameOf(setting: Setting): string {
    return this.#from.get(setting) ?? `the option ${IN_CODE[setting] ?? setting}`;
  }

  /** Creates an error about settings: a {@link UsageError} if a flag, variable or file set one of them. */
  wrong(settings: readonly Setting[], message: string): TypeError {
    const text = message[0]!.toUpperCase() + message.slice(1);
    return settings.some((setting) => this.has(setting)) ? new UsageError(text) : new TypeError(text);
  }
}
