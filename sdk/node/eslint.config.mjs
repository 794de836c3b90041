import { dirname, relative, resolve } from "node:path";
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

// The folders and files of src, from the bottom up. All others are entry points, which are on top.
const LAYERS = [
  ["types", "errors", "timers", "abort"],
  ["transport"],
  ["outage"],
  ["waiting"],
  ["client"],
  ["middleware"],
];

function layerOf(path) {
  const [name] = relative(resolve(import.meta.dirname, "src"), path).split(/[\\/.]/);
  const layer = LAYERS.findIndex((names) => names.includes(name));
  return layer < 0 ? LAYERS.length : layer;
}

const layers = {
  create: (context) => ({
    "Literal.source, TSImportType Literal"(node) {
      if (!/^(\.|rlstore\b)/.test(node.value)) return;
      const layer = node.value[0] === "." ? layerOf(resolve(dirname(context.filename), node.value)) : LAYERS.length;
      if (layer <= layerOf(context.filename)) return;
      context.report({ node, message: `the import of ${node.value} points up; move that code down, or pass it in` });
    },
  }),
};

export default defineConfig(
  { ignores: ["dist"] },
  js.configs.recommended,
  { languageOptions: { globals: globals.nodeBuiltin }, rules: { "max-len": ["error", 120], eqeqeq: "error" } },
  { files: ["*.mts"], extends: [ts.configs.recommended] }, // examples, which the tests pass on standard input
  {
    files: ["src/**/*.ts"],
    extends: [ts.configs.recommendedTypeChecked],
    plugins: { compiler: { rules: { types, layers } } },
    rules: { "compiler/types": "error", "compiler/layers": "error" },
    languageOptions: { parserOptions: { projectService: true, tsconfigRootDir: import.meta.dirname } },
  },
);
