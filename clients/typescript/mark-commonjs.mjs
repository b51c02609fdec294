// Tells Node that dist/cjs holds CommonJS. A shell command could not, because cmd.exe quotes differently.
import { writeFileSync } from "node:fs";

writeFileSync("dist/cjs/package.json", JSON.stringify({ type: "commonjs" }) + "\n");
