// Compiles src to ES modules in dist, and to CommonJS with the types in dist/cjs. It needs only TypeScript, so that an
// installation from git is quick. `npm run lint` checks the types.
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";

const ts = createRequire(import.meta.url)("typescript"); // an import would first scan all of it for exports
const at = (path) => new URL(path, import.meta.url);

/** Replaces a file in one step, because a test may be loading it. */
function write(path, text) {
  mkdirSync(new URL(".", at(path)), { recursive: true });
  writeFileSync(at(`${path}.${process.pid}`), text);
  renameSync(at(`${path}.${process.pid}`), at(path));
}

write("dist/package.json", '{ "type": "module", "sideEffects": false }\n');
write("dist/cjs/package.json", '{ "type": "commonjs", "sideEffects": false }\n');
for (const fileName of readdirSync(at("src"), { recursive: true }).filter((name) => name.endsWith(".ts"))) {
  const source = readFileSync(at(`src/${fileName}`), "utf8");
  const name = fileName.slice(0, -".ts".length);
  for (const [path, transpile, module] of [
    [`dist/${name}.js`, ts.transpileModule, "es2022"],
    [`dist/cjs/${name}.js`, ts.transpileModule, "commonjs"],
    [`dist/cjs/${name}.d.ts`, ts.transpileDeclaration, "commonjs"],
  ]) {
    const compilerOptions = { target: "es2025", module, strict: true };
    const { outputText, diagnostics } = transpile(source, { fileName, compilerOptions, reportDiagnostics: true });
    if (diagnostics.length > 0) throw new Error(ts.formatDiagnostics(diagnostics, ts.createCompilerHost({})));
    write(path, outputText);
  }
}
// What an earlier build has made of a file that is gone must not get into the tarball.
for (const path of readdirSync(at("dist"), { recursive: true })) {
  const name = /^(?:cjs[\\/])?(.+)\.(?:js|d\.ts)$/.exec(path)?.[1];
  if (name && !existsSync(at(`src/${name}.ts`))) rmSync(at(`dist/${path}`), { force: true });
}
