/**
 * Reads `--api_rate`, which limits how many requests a client may send.
 *
 * @module
 */

import { OptionError } from "../../runtime/config/settings.ts";
import { type Rate, readRate } from "../../runtime/base/util/rate_limit.ts";

/**
 * Reads a rate, such as `50/s`, `1000/d` or `10/5m`.
 *
 * @throws {OptionError} If the text is not a valid rate.
 */
export function parseRate(text: string, settingName: string = "--api_rate"): Rate {
  const rate = readRate(text);
  if (rate === undefined) {
    throw new OptionError(
      `${settingName} must be requests in a period: current value is ${JSON.stringify(text)}`,
      "--api_rate 50/s, 300/m, 1000/d or 10/5m",
    );
  }
  return rate;
}
