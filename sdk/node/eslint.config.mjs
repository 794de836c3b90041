import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import globals from "globals";
import ts from "typescript-eslint";

// Reports the compiler's errors from the program that ESLint has already built, which saves a run of tsc.
const types = {
  create: (context) => ({
    Program() {
      const { program } = context.sourceCode.parserServices;
      const file = program.getSourceFile(context.filename);
      for (const { start = 0, messageText: text } of program.getSemanticDiagnostics(file)) {
        context.report({ loc: context.sourceCode.getLocFromIndex(start), message: text.messageText ?? text });
      }
    },
  }),
};

export default defineConfig(
  { ignores: ["dist"] },
  js.configs.recommended,
  { languageOptions: { globals: globals.nodeBuiltin }, rules: { "max-len": ["error", 120], eqeqeq: "error" } },
  {
    files: ["src/**/*.ts"],
    extends: [ts.configs.recommendedTypeChecked],
    plugins: { compiler: { rules: { types } } },
    rules: { "compiler/types": "error" },
    languageOptions: { parserOptions: { projectService: true, tsconfigRootDir: import.meta.dirname } },
  },
);
