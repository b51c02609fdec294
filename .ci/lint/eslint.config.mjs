import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  js.configs.recommended,
  ...typescript.configs.recommended,
  { languageOptions: { globals: globals.node } },
  { files: ["cmd/**/page/*.js", "clients/typescript-weida/examples/*.js"], languageOptions: { globals: globals.browser } },
];
