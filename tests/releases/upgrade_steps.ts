/**
 * The edits that the programs of the last release's manual need. Each follows a step of `CHANGELOG.md`.
 *
 * @module
 */

/** An edit of one page or example of the last release. */
export interface UpgradeEdit {
  /** The heading of the step in `CHANGELOG.md`. */
  readonly step: string;
  /** The path of the file in the release. */
  readonly file: string;
  /** The text that is replaced, wherever the file has it. */
  readonly from: string;
  readonly to: string;
}

/** The edits, which are applied in this order. */
export const UPGRADE_EDITS: readonly UpgradeEdit[] = [
  {
    step: "Correct what had no effect",
    file: "examples/billing/app.ts",
    from: 'scopes: ["internal"] }',
    to: 'scopes: ["internal"], to: ["accounts", "billing", "payments"] }',
  },
  {
    step: "Say what `update` means",
    file: "examples/tickets/catalog.ts",
    from: "booking: id };\n    });",
    to: "booking: id };\n    }, { keepTtl: false });",
  },
  {
    step: "Give the edge a site",
    file: "docs/guides/edge.md",
    from: 'import { Greeter } from "./greeter.ts";\n\nconst worker = edge(Greeter);',
    to: `import { defineWeb } from "@muon/muon/web";
import { Greeter } from "./greeter.ts";

const worker = edge(Greeter, { web: defineWeb({ hosts: ["greeter.example"] }) });`,
  },
  {
    step: "Say who gets an event",
    file: "docs/guides/external_topics.md",
    from: "${JSON.stringify(event)}`),\n  );",
    to: "${JSON.stringify(event)}`),\n    { everyNode: true },\n  );",
  },
];
