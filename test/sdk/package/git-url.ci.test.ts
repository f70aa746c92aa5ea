/** Installs the package from a git URL. npm then clones it, installs its tools, and builds it. */
import { rmSync } from "node:fs";
import { test } from "node:test";
import { assertFirstStepsWork, installFromGit } from "./installed.ts";

test("[PKG-13] installed from a git URL, the README's first program and the command run", (t) => {
  const folder = installFromGit();
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  assertFirstStepsWork(folder);
});
