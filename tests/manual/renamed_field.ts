/** What `muon check` prints for the README's greeter, after its field `greeting` has become `text` in version 1.1.0. */
export const RENAMED_FIELD_REPORT = `✗ greeter 1.0.0 → 1.1.0
    Greeter.Hello output.greeting is gone
    → keep what callers use, or run both versions until they have moved: docs/guides/versions.md
`;
