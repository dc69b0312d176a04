/**
 * Reads the options `rate` and `burst` of a limit, where the rate may be a text such as `"300/m"`.
 *
 * @module
 */

import { valueText } from "../../runtime/base/model/errors.ts";
import { readRate } from "../../runtime/base/util/rate_limit.ts";

/**
 * Returns the rate as a number for each second, and the burst. As at a site, the default burst of a text is its whole
 * count. The caller checks the numbers.
 *
 * @throws {RangeError} If the rate is a text, but no rate.
 */
export function perSecond(
  { rate, burst }: { readonly rate?: number | string | undefined; readonly burst?: number | undefined },
): { readonly rate: number | undefined; readonly burst: number | undefined } {
  if (typeof rate !== "string") return { rate, burst };
  const written = readRate(rate);
  if (written !== undefined) {
    return { rate: written.requests * 1_000 / written.period, burst: burst ?? written.requests };
  }
  throw new RangeError(
    'limit: rate must be a number for each second, or a text such as "50/s", "1000/d" or "10/5m": ' +
      `current value is ${valueText(rate)}`,
  );
}
