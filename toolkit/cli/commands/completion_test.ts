// test: once
// test: programs
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import process from "node:process";
import { test } from "node:test";
import { runMuon } from "../../../tests/support/run_muon.ts";
import { without } from "../../../tools/programs.ts";
import { completionCandidates } from "./completion.ts";
import { NEEDS_POSIX } from "../../../tests/support/systems.ts";

const names = [
  "plain",
  "x$(echo ran)",
  "`echo ran`",
  "$SYS/load",
  "*",
  "a b;c",
  "it's",
  "{a,b}",
  "~",
  "!!",
  "a:b",
  "a\\:b\\",
];

test(
  "bash offers names as text, and the completed line passes them on unchanged",
  { skip: NEEDS_POSIX || without("bash") },
  async () => {
    const script = `${(await runMuon(["completion", "bash"])).text}
    names=("$@")
    muon() { printf '%s\\thelp\\n' "\${names[@]}"; }
    COMP_WORDS=(muon subscribe ""); COMP_CWORD=2; _muon
    eval "printf '%s\\n' \${COMPREPLY[*]}"`;
    const passed = execFileSync("bash", ["-c", script, "bash", ...names], { encoding: "utf8" });
    assert.deepEqual(passed.trimEnd().split("\n"), names);
  },
);

test("zsh completes a line that passes each name on unchanged", { skip: without("zsh") }, async () => {
  // Each command takes the next name.
  const setUp = `autoload -U compinit; compinit -u -D
    ${(await runMuon(["completion", "zsh"])).text}
    names=("\${(@f)NAMES}")
    muon() { if [[ $1 = completion ]]; then printf '%s\\thelp\\n' $names[1]; else print -r "<<$2>>"; shift names; fi }`;
  const typing = `zmodload zsh/zpty; zpty shell zsh -f -i
    zpty -w shell 'eval $SET_UP; print ready$?'; zpty -r shell line '*ready0*'
    repeat ${names.length}; do zpty -w shell $'muon subscribe \\t'; zpty -r shell line '*>>*'; print -r $line; done
    zpty -d shell`;
  const env = { ...process.env, SET_UP: setUp, NAMES: names.join("\n"), TERM: "vt100" };
  const shown = execFileSync("zsh", ["-f", "-c", typing], { env, encoding: "utf8", timeout: 30_000 });
  assert.deepEqual(Array.from(shown.matchAll(/<<(.*)>>/g), ([, name]) => name), names);
});

test("fish offers names as text", { skip: without("fish") }, async () => {
  const script = `${(await runMuon(["completion", "fish"])).text}
    set -g names $argv
    function muon; printf '%s\\n' $names; end
    complete -C "muon subscribe "`;
  const offered = execFileSync("fish", ["--no-config", "-c", script, ...names], { encoding: "utf8" });
  assert.deepEqual(offered.trimEnd().split("\n").sort(), names.toSorted());
});

test("a word that is begun with quotes is completed", async () => {
  for (const begun of ["\\fi", "'fi", '"f"i']) {
    assert.deepEqual(await completionCandidates({}, ["completion", begun]), ["fish"]);
  }
});
